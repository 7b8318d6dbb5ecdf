# Optional: KEDA starts more pods of the Deployment while messages wait.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: jetsink
spec:
  scaleTargetRef:
    name: jetsink
  # At 0 nobody reports how many messages wait.
  minReplicaCount: 1
  # Not more than consumer.max_ack_pending allows: docs/guides/kubernetes.md#autoscaling
  maxReplicaCount: 3
  triggers:
    - type: prometheus
      metadata:
        serverAddress: http://prometheus-operated.monitoring:9090
        # Each pod reports the same number, that of the durable. With a folder, the largest backlog counts.
        # The pattern matches the pods of this Deployment, and not those of "jetsink-payments".
        # If another namespace has a Deployment of this name, add namespace="…".
        query: max(jetsink_consumer_pending_messages{pod=~"jetsink-[a-z0-9]+-[a-z0-9]{5}"})
        # Without metrics, keep the pods and report an error. By default KEDA would see no backlog and scale down.
        ignoreNullValues: "false"
        # One more pod for each so many messages.
        threshold: "50000"
