# For sinks that write files: each pod has a volume of its own and finds it again.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [statefulset.yaml]
components: [../pod]
labels:
  - pairs:
      app.kubernetes.io/name: jetsink
      app.kubernetes.io/instance: jetsink
configMapGenerator:
  # A changed file gets another name, so the pods restart.
  - name: jetsink
    files: [jetsink.toml]
