apiVersion: v2
name: jetsink
description: Brings NATS JetStream messages into files, databases and HTTP endpoints without losing one
type: application
version: 0.11.0
appVersion: "0.11.0"
keywords: [nats, jetstream, sink, archive]
