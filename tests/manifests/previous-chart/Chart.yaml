apiVersion: v2
name: jetsink
description: Brings NATS JetStream messages into files, databases and HTTP endpoints without losing one
version: 0.2.0
