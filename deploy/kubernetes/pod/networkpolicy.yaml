# The admin listener has no authentication: only Prometheus may ask it, and the node, which a policy does not concern.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: jetsink
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: jetsink
      app.kubernetes.io/instance: jetsink
  policyTypes: [Ingress]
  ingress:
    - from:
        - namespaceSelector:
            matchLabels: { kubernetes.io/metadata.name: monitoring }
      ports:
        - port: admin
