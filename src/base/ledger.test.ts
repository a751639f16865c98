import { describe, expect, it } from "vitest";
import { type Account, addressAccount, Holding, Resource, userAccount } from "./ledger.ts";

const [ada, bob, eve] = [userAccount("ada"), userAccount("bob"), userAccount("eve")];

const resourceOf = (max: number): Resource =>
  new Resource({ name: "transactions", unit: "transactions", max, setting: "limits.some", next: "end one" });

function takeAll(resource: Resource, account: Account): number {
  while (resource.tryAcquire(account));
  return resource.heldBy(account);
}

describe("Resource", () => {
  it("ledger/leaves-room: one user gets most of a resource, and the next ones get the rest", () => {
    const resource = resourceOf(1_000);
    expect([ada, bob, eve].map((user) => takeAll(resource, user))).toEqual([889, 99, 11]);
    resource.release(ada, 889);
    expect([resource.used, [...resource.holders.keys()], resource.rejections]).toEqual([110, [bob, eve], 3]);
  });

  it("ledger/small-before-login: any number of addresses leave three quarters to users", () => {
    const resource = resourceOf(1_000);
    expect(takeAll(resource, addressAccount("2001:db8::1"))).toBe(167);
    expect(resource.fits(addressAccount("2001:db8::2"))).toBe(false);
    for (let host = 0; host < 200; host++) takeAll(resource, addressAccount(`192.0.2.${host}`));
    expect([resource.used, takeAll(resource, ada)]).toEqual([250, 667]);
  });

  it("names the account, the setting and the next step when it rejects", () => {
    const resource = resourceOf(3);
    takeAll(resource, ada);
    expect(() => resource.acquire(ada, 1, "begin")).toThrow(
      "Cannot begin: user ada holds 3 transactions, and more would exceed its share of the node's limit of 3 (limits.some); end one",
    );
  });
});

describe("Holding", () => {
  it("releases its charge once, however often it is closed", () => {
    const resource = resourceOf(100);
    const address = addressAccount("192.0.2.1");
    const holding = new Holding(resource, address);
    holding.charge(5);
    takeAll(resource, ada);
    expect(resource.heldBy(address)).toBe(5);
    holding.close();
    holding.close();
    expect([...resource.holders.keys()]).toEqual([ada]);
  });
});
