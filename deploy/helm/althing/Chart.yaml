apiVersion: v2
name: althing
description: A fault-tolerant data platform with the APIs of PostgreSQL, S3 and etcd
type: application
version: 0.2.0
appVersion: 0.2.0
kubeVersion: ">=1.27.0-0"
