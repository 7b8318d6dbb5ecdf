# What both kinds have in common. This folder cannot be applied alone.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [networkpolicy.yaml, poddisruptionbudget.yaml]
patches:
  - path: pod.yaml
    target: { kind: StatefulSet|Deployment }
