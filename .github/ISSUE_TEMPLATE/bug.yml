name: Bug report
description: A wrong result, a hang, a crash or an unclear error
labels: [bug]
body:
  - type: markdown
    attributes:
      value: Do not report vulnerabilities here. See SECURITY.md.
  - type: textarea
    attributes:
      label: Steps to reproduce
      description: The smallest program, statement or command that shows the problem. For a simulation, the replay command.
    validations:
      required: true
  - type: textarea
    attributes:
      label: Expected and actual result
      description: Include the complete error. For SQL, S3 or etcd, say what the original system returns.
    validations:
      required: true
  - type: input
    attributes:
      label: Versions
      description: The output of `althing --version` and `node --version`, the operating system, and the client library.
    validations:
      required: true
  - type: textarea
    attributes:
      label: Cluster status and logs
      description: The output of `althing status` and the nodes' logs around the failure. Remove secrets first.
      render: text
