name: Feature request
description: A missing feature, or an application that does not run on Althing
labels: [enhancement]
body:
  - type: textarea
    attributes:
      label: Use case
      description: What you want to do, and what prevents it. Name the application or library, and quote the error.
    validations:
      required: true
  - type: textarea
    attributes:
      label: Prior art
      description: How PostgreSQL, etcd, S3 or another system does it.
