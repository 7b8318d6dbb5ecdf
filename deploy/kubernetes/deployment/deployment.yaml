apiVersion: apps/v1
kind: Deployment
metadata:
  name: jetsink
# The number of replicas is not set here, so that an update does not change what an autoscaler has chosen.
spec:
  # A new pod can wait for the old one, as with ack_policy = "all", so the old one stops first.
  strategy:
    type: RollingUpdate
    rollingUpdate: { maxSurge: 0, maxUnavailable: 1 }
