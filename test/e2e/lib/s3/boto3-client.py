"""boto3 with its default settings on a file: `boto3-client.py FILE`. `s3-clients.test.ts` runs it."""

import hashlib
import os
import sys
import urllib.error
import urllib.request

import boto3
from botocore.config import Config

BUCKET = "boto3"


def client(variable, **options):
    return boto3.client("s3", endpoint_url=os.environ[variable], **options)


def digest(data):
    return hashlib.sha256(data).hexdigest()


def expect(what, found, expected):
    if found != expected:
        sys.exit(f"{what}: found {found!r}, expected {expected!r}")


with open(sys.argv[1], "rb") as file:
    contents = file.read()

here, there = client("ENDPOINT"), client("OTHER_ENDPOINT")
here.create_bucket(Bucket=BUCKET)

# In parts, with the checksums that this version sends by default.
here.upload_file(sys.argv[1], BUCKET, "big", ExtraArgs={"Metadata": {"colour": "red"}})
expect("metadata", there.head_object(Bucket=BUCKET, Key="big")["Metadata"], {"colour": "red"})
there.download_file(BUCKET, "big", sys.argv[1] + ".back")
with open(sys.argv[1] + ".back", "rb") as file:
    expect("big", digest(file.read()), digest(contents))

here.put_object(Bucket=BUCKET, Key="small", Body=contents[:9000])
expect("small", there.get_object(Bucket=BUCKET, Key="small")["Body"].read(), contents[:9000])
part = there.get_object(Bucket=BUCKET, Key="small", Range="bytes=-10")
expect("range", [part["ContentRange"], part["Body"].read()], ["bytes 8990-8999/9000", contents[8990:9000]])

# Without a configuration, boto3 signs URLs with version 2, which is off by default.
try:
    urllib.request.urlopen(client("ENDPOINT").generate_presigned_url("get_object", Params={"Bucket": BUCKET, "Key": "small"}))
    expect("a URL of version 2", 200, 400)
except urllib.error.HTTPError as error:
    expect("a URL of version 2", [error.code, b"s3v4" in error.read()], [400, True])
signer = client("ENDPOINT", config=Config(signature_version="s3v4"))
url = signer.generate_presigned_url("put_object", Params={"Bucket": BUCKET, "Key": "by URL"})
urllib.request.urlopen(urllib.request.Request(url, data=contents[:100], method="PUT", headers={"Content-Type": ""}))
url = signer.generate_presigned_url("get_object", Params={"Bucket": BUCKET, "Key": "by URL"})
expect("by URL", urllib.request.urlopen(url).read(), contents[:100])

names = [one["Key"] for page in there.get_paginator("list_objects_v2").paginate(Bucket=BUCKET, PaginationConfig={"PageSize": 1}) for one in page["Contents"]]
expect("names", names, ["big", "by URL", "small"])
deleted = here.delete_objects(Bucket=BUCKET, Delete={"Objects": [{"Key": name} for name in names]})
expect("deleted", sorted(one["Key"] for one in deleted["Deleted"]), names)
here.delete_bucket(Bucket=BUCKET)
print("all as expected")
