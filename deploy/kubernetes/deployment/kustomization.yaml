# For sinks that keep nothing in the pod: databases, HTTP, MQTT, another stream.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [deployment.yaml]
components: [../pod]
labels:
  - pairs:
      app.kubernetes.io/name: jetsink
      app.kubernetes.io/instance: jetsink
configMapGenerator:
  # A changed file gets another name, so the pods restart.
  - name: jetsink
    files: [jetsink.toml]
