nats:
  servers: ["nats://127.0.0.1:4222"]
consumer:
  stream: S
  durable: d
sink:
  type: stdout
