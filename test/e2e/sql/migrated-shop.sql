-- The source of sql-migration.test.ts: a small application with the kinds of objects that the guide promises.
create role shop_owner;
create role clerks;
create role app login password 'pässword' connection limit 20 valid until '2099-01-01' in role clerks;
alter role app set statement_timeout = '30s';
comment on role app is 'The web application';
create database shop owner shop_owner;
revoke all on database shop from public;
grant connect on database shop to clerks;
alter database shop set app.tenant = '1';
\connect shop
create extension pgcrypto;
create extension citext;
set role shop_owner;
create schema audit;
alter default privileges in schema public grant select, insert, update on tables to clerks;
alter default privileges grant usage on sequences to clerks;
alter default privileges revoke execute on functions from public;

create type state as enum ('new', 'paid');
create domain price as numeric(10, 2) check (value >= 0);
create table customers (
  id uuid primary key default gen_random_uuid(),
  email citext not null unique,
  tags text[] not null default '{}',
  profile jsonb
);
create index on customers using gin (profile);
create table orders (
  id bigserial primary key,
  tenant int not null default current_setting('app.tenant')::int,
  customer uuid references customers on delete cascade,
  state state not null default 'new',
  total price,
  note text,
  words tsvector generated always as (to_tsvector('english', note)) stored,
  updated_at timestamptz
);
create table audit.log (id int generated always as identity, day date not null default current_date, who name, what text)
  partition by range (day);
create table audit.old_log partition of audit.log for values from (minvalue) to ('2020-01-01');
create table audit.new_log partition of audit.log default;
alter table audit.log add primary key (id, day);

create function audit.record() returns trigger language plpgsql security definer set search_path = audit, pg_temp as $$
begin
  new.updated_at := now();
  insert into log (who, what) values (session_user, tg_op);
  return new;
end $$;
create trigger record before insert or update on orders for each row execute function audit.record();
create function revenue(of state default 'paid') returns numeric language sql stable
  begin atomic select sum(total) from orders where state = of; end;
grant execute on function revenue to clerks;
create procedure pay(order_id bigint) language sql as $$ update orders set state = 'paid' where id = order_id $$;
grant execute on procedure pay to clerks;

alter table orders enable row level security;
create policy tenant on orders to clerks using (tenant = current_setting('app.tenant')::int);
create policy unpaid on orders as restrictive for insert with check (state = 'new');
revoke update on customers from clerks;
grant update (profile) on customers to clerks;
create view open_orders with (security_invoker) as select id, total from orders where state = 'new';

insert into customers (email, tags, profile)
select 'User' || n || '@example.com', array['a', 'b c'], jsonb_build_object('n', n) from generate_series(1, 200) n;
insert into orders (tenant, customer, total, note)
select 1 + (profile ->> 'n')::int % 2, id, 2.5, E'shipped\tquickly' from customers order by (profile ->> 'n')::int;
create materialized view totals as select tenant, sum(total) from orders group by tenant;
