/** The JSON of the gateway: splitting and parsing, and converting messages to JSON and back. */
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { BytesError } from "../../base/bytes.ts";
import type { FieldInfo } from "../../base/protobuf.ts";
import * as m from "../../coordination/messages.ts";
import { JsonNumber, JsonSplitter, parseJson } from "./json-text.ts";
import { enumTypeOf, fromJson, toJson } from "./proto-json.ts";

const decodeJson = (message: Parameters<typeof fromJson>[0], text: string): unknown =>
  fromJson(message, parseJson(text));

function syntaxErrorOf(text: string): string {
  try {
    return `valid: ${JSON.stringify(JSON.parse(text))}`;
  } catch (error) {
    return (error as SyntaxError).message;
  }
}

describe("JsonSplitter", () => {
  const split = (text: string, size: number, limit = 1_000): string[] => {
    const bytes = Buffer.from(text);
    const splitter = new JsonSplitter(limit);
    const values: string[] = [];
    for (let at = 0; at < bytes.length; at += size) values.push(...splitter.push(bytes.subarray(at, at + size)));
    const last = splitter.finish();
    return last === undefined ? values : [...values, last];
  };

  it("finds the same values however the bytes are cut", async () => {
    const value = fc.dictionary(fc.string(), fc.oneof(fc.string(), fc.integer(), fc.constant([{}, "}"])));
    await fc.assert(
      fc.property(fc.array(value, { maxLength: 5 }), fc.integer({ min: 1, max: 50 }), (values, size) => {
        const text = values.map((one) => JSON.stringify(one)).join(size % 2 === 0 ? "" : "\n ");
        expect(split(text, size, 100_000).map((one) => JSON.parse(one) as unknown)).toEqual(values);
      }),
    );
  });

  it("keeps brackets and quotes inside strings", () => {
    expect(split('{"a":"}{\\"]["}{"b":[1,{"c":2}]}', 3)).toEqual(['{"a":"}{\\"]["}', '{"b":[1,{"c":2}]}']);
  });

  it("returns scalars, and an incomplete value, which the parser then rejects", () => {
    expect(split(' null "x" 5', 2)).toEqual(["null", '"x"', "5"]);
    expect(split('{"a":1}{"b', 2)).toEqual(['{"a":1}', '{"b']);
    for (const text of ['{"a":', '"x', "[", "{"])
      expect(() => parseJson(split(text, 2)[0] ?? "")).toThrow("unexpected EOF");
    expect(split(" \n ", 1)).toEqual([]);
  });

  it("rejects a value over its limit before it is complete", () => {
    expect(() => split(`{"a":"${"x".repeat(2_000)}`, 100)).toThrow(BytesError);
  });
});

describe("parseJson()", () => {
  it("keeps numbers that are not safe integers as text", () => {
    expect(parseJson('{"a":9223372036854775807,"b":[1e3,-5],"c":1.5}')).toEqual({
      a: new JsonNumber("9223372036854775807"),
      b: [new JsonNumber("1e3"), -5],
      c: new JsonNumber("1.5"),
    });
  });

  it("rejects invalid JSON, also with endless nesting", () => {
    for (const text of ["{", "", "{'a':1}", "[".repeat(100_000), "[".repeat(50_000) + "]".repeat(50_000) + "x"]) {
      expect(() => parseJson(text)).toThrow(BytesError);
    }
  });
});

describe("etcd-access/bounded-decoding", () => {
  it("limits the items of each value, and splits no more values than are needed", () => {
    const split = (text: string, limit?: number) => new JsonSplitter(1_000, 4).push(Buffer.from(text), limit);
    expect(split('[1,2,{}] [",,,,,",2]')).toHaveLength(2);
    expect(() => split("[1,2,3,{}]")).toThrow("the JSON has more than 4 items");
    expect(split("{}{}{}", 1)).toEqual(["{}"]);
  });
});

describe("endless nesting", () => {
  const split = (text: string): readonly string[] => new JsonSplitter(1_000_000).push(Buffer.from(text));
  const nested = (depth: number): string => `{"a":${"[".repeat(depth - 1)}${"]".repeat(depth - 1)}}`;

  it("has the same error in the splitter and in the parser", () => {
    const why = "the JSON is nested deeper than 500";
    expect(parseJson(split(nested(500))[0] ?? "")).toHaveProperty("a");
    for (const depth of [501, 100_000]) {
      expect(() => split(nested(depth))).toThrow(expect.objectContaining({ name: "BytesError", message: why }));
    }
    expect(() => parseJson(nested(100_000))).toThrow(expect.objectContaining({ name: "BytesError", message: why }));
  });
});

describe("syntax errors of parseJson()", () => {
  it.each(["tru", "{", '{"a":{"b":[1,2', '"x', ""])("%j is truncated, and gets etcd's message", (text) => {
    expect(() => parseJson(text)).toThrow(expect.objectContaining({ message: "unexpected EOF" }));
  });

  it.each(["hello", "trux", '{"a":1,}', "{a:1}", "[1 2]", '{"a":01}', '{"a":1e}', '{"a":"\t"}', "\ufeff{}"])(
    "%j gets the message of JSON.parse",
    (text) => expect(() => parseJson(text)).toThrow(expect.objectContaining({ message: syntaxErrorOf(text) })),
  );
});

describe("toJson()", () => {
  it("prints like etcd's gateway: .proto names, 64-bit integers as strings, no default values", () => {
    const response = m.RangeResponse.make({
      header: { clusterId: 18_446_744_073_709_551_615n, memberId: 0n, revision: 14, raftTerm: 2 },
      kvs: [m.KeyValue.make({ key: Buffer.from("gw"), createRevision: 11, modRevision: 14, version: 4, lease: -1n })],
      count: 1,
    });
    expect(toJson(m.RangeResponse, response)).toEqual({
      header: { cluster_id: "18446744073709551615", revision: "14", raft_term: "2" },
      kvs: [{ key: "Z3c=", create_revision: "11", mod_revision: "14", version: "4", lease: "-1" }],
      count: "1",
    });
  });

  it("prints enums by name, unknown ones by number, and members of a oneof even if they are empty", () => {
    const event = m.Event.make({ type: 1, kv: m.KeyValue.make({}) });
    expect(toJson(m.Event, event)).toEqual({ type: "DELETE", kv: {} });
    expect(toJson(m.Event, m.Event.make({ type: 7 }))).toEqual({ type: 7 });
    const op: m.ResponseOp = { response: { type: "responsePut", value: m.PutResponse.make() } };
    expect(toJson(m.ResponseOp, op)).toEqual({ response_put: {} });
    expect(
      toJson(
        m.MemberListResponse,
        m.MemberListResponse.make({ members: [m.Member.make({ id: 5n, peerUrls: ["u"] })] }),
      ),
    ).toEqual({
      members: [{ ID: "5", peerURLs: ["u"] }],
    });
  });
});

describe("fromJson()", () => {
  it("reads both names of a field and integers with and without quotes, and ignores unknown fields", () => {
    const text = '{"key":"YQ==","range_end":"Yg==","minModRevision":"5","limit":7,"sort_order":"DESCEND","nope":{}}';
    expect(decodeJson(m.RangeRequest, text)).toEqual({
      key: Buffer.from("a"),
      rangeEnd: Buffer.from("b"),
      minModRevision: 5,
      limit: 7,
      sortOrder: 2,
    });
    expect(decodeJson(m.LeaseGrantRequest, '{"TTL":100,"ID":7587869134232183309}')).toEqual({
      ttl: 100,
      id: 7_587_869_134_232_183_309n,
    });
  });

  it("reads a transaction with its oneofs", () => {
    const text =
      '{"compare":[{"key":"YQ==","target":"VALUE","value":"dg=="}],"success":[{"requestPut":{"key":"YQ=="}}]}';
    const request = m.TxnRequest.decode(m.TxnRequest.encode(decodeJson(m.TxnRequest, text) as m.TxnRequestInput));
    expect(request.compare[0]).toMatchObject({ target: 3, targetUnion: { type: "value" } });
    expect(request.success[0]?.request).toMatchObject({ type: "requestPut" });
  });

  it("treats null as a missing field, and an empty body as an empty message", () => {
    expect(decodeJson(m.RangeRequest, '{"key":null,"limit":null}')).toEqual({});
    expect(decodeJson(m.RangeRequest, "null")).toEqual({});
  });

  it("is the inverse of toJson()", async () => {
    const bytes = fc.uint8Array({ maxLength: 20 }).map((one) => Buffer.from(one));
    const kv = fc.record({
      key: bytes,
      value: bytes,
      createRevision: fc.maxSafeNat(),
      modRevision: fc.maxSafeNat(),
      version: fc.maxSafeNat(),
      lease: fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }),
    });
    await fc.assert(
      fc.property(fc.array(kv), fc.boolean(), (kvs, more) => {
        const bytesOf = m.RangeResponse.encode({ kvs, more }).slice();
        const json = JSON.stringify(toJson(m.RangeResponse, m.RangeResponse.decode(bytesOf)));
        expect(m.RangeResponse.encode(decodeJson(m.RangeResponse, json) as object)).toEqual(bytesOf);
      }),
    );
  });

  it("reads a value of many megabytes", () => {
    expect(fromJson(m.PutRequest, { value: "A".repeat(12_000_000) })).toHaveProperty("value.length", 9_000_000);
  });

  it("does not parse a list or an object in a quoted integer", () => {
    expect(() => fromJson(m.RangeRequest, { limit: " [0,!" })).toThrow("cannot unmarshal array");
    expect(() => fromJson(m.RangeRequest, { limit: "{!" })).toThrow("cannot unmarshal object");
  });

  it("rejects a comparison with two operands", () => {
    expect(() => fromJson(m.Compare, { mod_revision: "100", lease: "0" })).toThrow("only one field of target_union");
  });

  it("rejects values of the wrong type with etcd's text", () => {
    const cases: readonly (readonly [string, string])[] = [
      ['{"key":"!!"}', "illegal base64 data at input byte 0"],
      ['{"key":"YQ"}', "illegal base64 data at input byte 0"],
      ['{"key":5}', "json: cannot unmarshal number into Go value of type []uint8"],
      ['{"key":[256]}', "json: cannot unmarshal number 256 into Go value of type uint8"],
      ['{"key":["x"]}', "json: cannot unmarshal string into Go value of type uint8"],
      ['{"limit":"x"}', syntaxErrorOf("x")],
      ['{"limit":""}', "unexpected EOF"],
      ['{"limit":"-"}', "unexpected EOF"],
      ['{"limit":"01"}', syntaxErrorOf("01")],
      ['{"limit":"five"}', syntaxErrorOf("five")],
      ['{"limit":"true"}', "json: cannot unmarshal bool into Go value of type int64"],
      ['{"limit":1.5}', "json: cannot unmarshal number 1.5 into Go value of type int64"],
      ['{"limit":1e3}', "json: cannot unmarshal number 1e3 into Go value of type int64"],
      [
        '{"limit":9223372036854775808}',
        "json: cannot unmarshal number 9223372036854775808 into Go value of type int64",
      ],
      ['{"limit":true}', "json: cannot unmarshal bool into Go value of type int64"],
      ['{"serializable":"true"}', "json: cannot unmarshal string into Go value of type bool"],
      ['{"sort_order":"UP"}', 'unknown value "UP" for enum etcdserverpb.RangeRequest_SortOrder'],
      ['{"sort_order":"toString"}', 'unknown value "toString" for enum etcdserverpb.RangeRequest_SortOrder'],
      ['{"sort_order":"a\\"b"}', 'unknown value "a\\\\\\"b" for enum etcdserverpb.RangeRequest_SortOrder'],
      ['{"sort_order":true}', "json: cannot unmarshal bool into Go value of type etcdserverpb.RangeRequest_SortOrder"],
      [
        '{"sort_order":99999999999}',
        "json: cannot unmarshal number 99999999999 into Go value of type etcdserverpb.RangeRequest_SortOrder",
      ],
      ["[]", "json: cannot unmarshal array into Go value of type map[string]json.RawMessage"],
      ['"x"', "json: cannot unmarshal string into Go value of type map[string]json.RawMessage"],
      ["1e99", "json: cannot unmarshal number into Go value of type map[string]json.RawMessage"],
    ];
    for (const [text, why] of cases) {
      expect(() => decodeJson(m.RangeRequest, text), text).toThrow(expect.objectContaining({ message: why }));
    }
    expect(() => decodeJson(m.TxnRequest, '{"compare":{}}')).toThrow(
      "json: cannot unmarshal object into Go value of type []json.RawMessage",
    );
    const filters = (value: string): unknown => decodeJson(m.WatchCreateRequest, `{"filters":${value}}`);
    expect(() => filters('"NOPUT"')).toThrow(
      'invalid target "slice" for enum etcdserverpb.WatchCreateRequest_FilterType',
    );
    expect(() => filters('"NONE"')).toThrow('unknown value "NONE" for enum etcdserverpb.WatchCreateRequest_FilterType');
  });

  it("reads what Go accepts: bytes as a list, null in quotes for an integer, and the camelCase name first", () => {
    expect(decodeJson(m.RangeRequest, '{"key":[102,111],"limit":"null","revision":" 7"}')).toEqual({
      key: Uint8Array.of(102, 111),
      limit: 0,
      revision: 7,
    });
    expect(decodeJson(m.RangeRequest, '{"sort_order":"NONE","sortOrder":"ASCEND"}')).toEqual({ sortOrder: 1 });
  });

  it("knows the name of every enum of the protocol", () => {
    const seen = new Set<unknown>();
    const visit = (fields: Readonly<Record<string, FieldInfo>>): void => {
      for (const info of Object.values(fields)) {
        if (info.kind === "enum") expect(enumTypeOf(info)).toMatch(/^(etcdserverpb|mvccpb)\./);
        if (info.members !== undefined) visit(info.members);
        const nested = info.message?.();
        if (nested === undefined || seen.has(nested)) continue;
        seen.add(nested);
        visit(nested.fields);
      }
    };
    // The codecs among the exports
    for (const value of Object.values(m)) if ("fields" in value) visit(value.fields as Record<string, FieldInfo>);
    expect(seen.size).toBeGreaterThan(10);
  });
});
