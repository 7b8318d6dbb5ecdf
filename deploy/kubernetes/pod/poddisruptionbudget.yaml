# Maintenance of the cluster stops one pod after the other. Pods that wait for NATS or the sink do not hold it up.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: jetsink
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: jetsink
      app.kubernetes.io/instance: jetsink
