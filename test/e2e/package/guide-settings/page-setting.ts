/** What the text of a page provides for its shell, SQL and Python blocks. */

export interface PageSetting {
  /** The size of the cluster that `althing dev` runs before the first block. Default 1; 0: the page starts its own. */
  readonly nodes?: number;
  /** Commands before the first block. */
  readonly before?: string;
  /** Replaces placeholders, and inserts steps that the text describes. `$&` is the replaced text. */
  readonly edits?: Readonly<Record<string, string>>;
}

export const orders = `sql <<< "create table orders (id int primary key, status text, city text, cents int, paid bool);
  insert into orders values (1, 'new', 'Köln', 5, true)"`;
