-- What 0.1.0 ran to write `renamed-objects.tgz`, before it took a full backup and was stopped. It repaired the text of
-- the definitions after each rename, so they have old names as aliases.
create schema shop;
create type shop.state as enum ('open', 'done');
create sequence shop.numbers;
create function shop.twice(n int) returns int immutable return n * 2;
create domain shop.amount as int check (shop.twice(value) >= 0);
create table shop.sales (
  id int primary key default nextval('shop.numbers'),
  price shop.amount constraint cheap check (shop.twice(price) < 100),
  doubled int generated always as (shop.twice(price)) stored,
  state shop.state default 'open'
);
create unique index open_prices on shop.sales (shop.twice(price)) where state = 'open';
create table shop.limits (price int);
insert into shop.limits values (20);
create view open_sales as select * from shop.sales where state = 'open';
create view at_limit as select sales.id, price from shop.sales join shop.limits using (price);
create materialized view total as select sum(shop.twice(price)) from shop.sales;
create function dearest() returns int return (select max(price) from shop.sales);
create procedure raise_limits(step int default shop.twice(5)) begin atomic
  update shop.limits set price = price + step;
end;
create function reject() returns trigger language plpgsql as 'begin raise check_violation; end';
create trigger unlucky before insert on shop.sales for each row when (new.price = 13) execute function reject();
create role clerk;
grant usage on schema shop to clerk;
grant select on shop.sales, shop.limits to clerk;
alter table shop.sales enable row level security;
create policy low on shop.sales using (exists (select from shop.limits l where sales.price < l.price));
insert into shop.sales (price) values (10), (20);

alter table shop.sales rename price to cost;
alter table shop.sales add price text;
alter table shop.sales rename to orders;
alter table shop.limits rename to bounds;
alter sequence shop.numbers rename to ids;
alter function shop.twice rename to double;
alter type shop.state rename value 'open' to 'new';
alter type shop.state rename to status;
alter schema shop rename to store;
