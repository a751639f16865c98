"""A participant of two-phase commit in Python, with only the standard library: a stock of items in SQLite.

    TX_SECRET=… python3 examples/participant.py stock.db 4000

The protocol is docs/reference/participant-protocol.md. Every item begins with a stock of 10.
"""

import base64
import hashlib
import hmac
import json
import os
import re
import sqlite3
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs

SECRET = os.environ["TX_SECRET"].encode()
BRANCH = re.compile(r"/branches/(althing-[0-9a-f-]{39})(?:/(prepare|commit|rollback)|/calls/(\d{1,4}))?")

# Each request is one transaction, and the lock serializes them.
lock = threading.Lock()
db = sqlite3.connect(sys.argv[1], check_same_thread=False)
db.executescript("""
    create table if not exists stock (item text primary key, free integer, sold integer);
    create table if not exists branch (xid text primary key, state text, at_ms integer, calls text);
    create table if not exists identity as select hex(randomblob(16)) as id;
""")


class Refusal(Exception):
    """Its arguments are the status and the reason."""


def execute(operation, data):
    item = data["item"]
    db.execute("insert or ignore into stock values (?, 10, 0)", [item])
    free, sold = db.execute("select free, sold from stock where item = ?", [item]).fetchone()
    if operation == "count":
        return {"free": free, "sold": sold}
    if operation != "reserve":
        raise Refusal(400, "there is no such operation")
    if not 0 < data["count"] <= free:
        raise Refusal(409, "sold out")
    db.execute("update stock set free = free - ? where item = ?", [data["count"], item])
    return free - data["count"]


def end(xid, state, calls):
    column = "sold" if state == "committed" else "free"
    for call in calls:
        if call["operation"] == "reserve":
            data = call["input"]
            db.execute(f"update stock set {column} = {column} + ? where item = ?", [data["count"], data["item"]])
    save(xid, state, now_ms(), [])
    return {"state": state}


def save(xid, state, at_ms, calls):
    db.execute("insert or replace into branch values (?, ?, ?, ?)", [xid, state, at_ms, json.dumps(calls)])


def now_ms():
    return int(time.time() * 1000)


def respond(method, path, query, body):
    if (method, path) == ("GET", "/identity"):
        return {"id": db.execute("select id from identity").fetchone()[0]}
    if (method, path) == ("GET", "/branches"):
        after = parse_qs(query).get("after", [""])
        page = "select xid, at_ms from branch where state = 'prepared' and xid > ? order by xid limit 500"
        return {"branches": [{"xid": xid, "preparedAtMs": at_ms} for xid, at_ms in db.execute(page, after)]}
    match = BRANCH.fullmatch(path)
    if match is None or method != ("POST" if match[2] or match[3] else "GET"):
        raise Refusal(404, "there is no such path")
    xid, phase, number = match.groups()
    row = db.execute("select state, at_ms, calls from branch where xid = ?", [xid]).fetchone()
    state, at_ms, calls = (row[0], row[1], json.loads(row[2])) if row else ("absent", None, [])

    if number is not None:
        if state not in ("absent", "active"):
            raise Refusal(410, f"the branch is {state}")
        call = next((call for call in calls if call["number"] == int(number)), None)
        if call is None:
            call = {**body, "number": int(number), "result": execute(body["operation"], body["input"])}
            save(xid, "active", at_ms or now_ms() + body["timeoutMs"], [*calls, call])
        return {"result": call["result"]}
    if phase == "prepare":
        if state == "active" and [call["number"] for call in calls] == body["calls"]:
            save(xid, "prepared", now_ms(), calls)
        elif state != "prepared":
            raise Refusal(410, f"the branch is {state}, or has other calls")
        return {"vote": "prepared"}
    if phase is None or state in ("committed", "rolled-back"):
        return {"state": state}
    if phase == "commit" and state == "absent":
        return {"state": "unknown"}
    return end(xid, "committed" if (phase, state) == ("commit", "prepared") else "rolled-back", calls)


def check_signature(method, path, query, headers, body):
    created = re.search(r";created=(\d{1,12});", headers.get("signature-input", ""))
    if created is None or abs(time.time() - int(created[1])) > 300:
        raise Refusal(401, "the signature is missing or has expired")
    digest = base64.b64encode(hashlib.sha256(body).digest()).decode()
    lines = [
        f'"@method": {method}',
        f'"@path": {path}',
        f'"@query": ?{query}',
        f'"content-digest": sha-256=:{digest}:',
        f'"@signature-params": ("@method" "@path" "@query" "content-digest");created={created[1]};alg="hmac-sha256"',
    ]
    mac = base64.b64encode(hmac.digest(SECRET, "\n".join(lines).encode(), "sha256"))
    if not hmac.compare_digest(b"tx=:" + mac + b":", headers.get("signature", "").encode()):
        raise Refusal(401, "the signature is wrong")


class Handler(BaseHTTPRequestHandler):
    def serve(self):
        path, _, query = self.path.partition("?")
        try:
            length = int(self.headers.get("content-length", 0))
            if not 0 <= length <= 2**20:
                raise Refusal(413, "the body is too large")
            body = self.rfile.read(length)
            check_signature(self.command, path, query, self.headers, body)
            with lock, db:  # commits before the response is sent, or rolls back
                status, value = 200, respond(self.command, path, query, json.loads(body or "{}"))
        except Refusal as refusal:
            status, value = refusal.args[0], {"reason": refusal.args[1]}
        except (KeyError, TypeError, ValueError):
            status, value = 400, {"reason": "the request is malformed"}
        self.send_response(status)
        self.send_header("content-type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(value).encode())

    do_GET = do_POST = serve


def expire():
    """Rolls back the branches that were not prepared in time. A prepared branch waits for its decision."""
    while True:
        time.sleep(1)
        with lock, db:
            late = db.execute("select xid, calls from branch where state = 'active' and at_ms <= ?", [now_ms()])
            for xid, calls in late.fetchall():
                end(xid, "rolled-back", json.loads(calls))


threading.Thread(target=expire, daemon=True).start()
server = ThreadingHTTPServer(("127.0.0.1", int(sys.argv[2])), Handler)
print(f"http://127.0.0.1:{server.server_port}", flush=True)
server.serve_forever()
