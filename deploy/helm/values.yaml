# README.md shows how to use this chart.

# The image, which you have built and pushed. One string, such as "registry.example/jetsink:0.11.0", works too.
image:
  # Required.
  repository: ""
  # "" = the appVersion of the chart.
  tag: ""
  # "sha256:…"; takes precedence over the tag.
  digest: ""
  # "" = the default of Kubernetes.
  pullPolicy: ""
# For example [{ name: registry }].
imagePullSecrets: []

# Either one pipeline, as TOML: --set-file config=jetsink.toml
config: ""
# Or several in one daemon, by name: --set-file pipelines.archive=pipelines/archive.toml
pipelines: {}
# Or a whole directory, whose *.toml files are added to pipelines:
#   kubectl create configmap pipelines --from-file=pipelines --dry-run=client -o yaml | helm … --set-file directory=-
directory: ""
# Sections that the pipelines share, with extends = "../common.toml": --set-file common=common.toml
common: ""
# Whether each pod first creates the missing streams for dead letters and advisories (jetsink run --dlq-init).
dlqInit: false
# A Secret; each of its keys is a file in /run/secrets/jetsink. "" = the Secret with the name of the workload, if there is one.
existingSecret: ""

# The label app.kubernetes.io/name. It is part of the selector, so it cannot change after the installation.
nameOverride: ""
# The name of all objects; "" = the name of the release. A StatefulSet with a new name gets new, empty volumes.
fullnameOverride: ""
# Labels for all objects and the pods.
commonLabels: {}

# null = as it is, 1 at first. Leave it null for an autoscaler.
# With consumer.partitions, null = its daemons, and the only other choice is 0.
replicaCount: null
# The same; replicaCount takes precedence.
replicas: null
# The strategy of the Deployment or the updateStrategy of the StatefulSet. {} = a rolling update that stops each pod before it
# starts the next.
updateStrategy: {}

# A volume for each pod at /var/lib/jetsink. Sinks that write no files do not need it: then the pods belong to a Deployment,
# unless the configuration has consumer.partitions.
# Kubernetes does not let an upgrade change size or class; see README.md.
persistence:
  enabled: true
  size: 10Gi
  # "" = the default class of the cluster.
  storageClassName: ""

# Enough for one pipeline with the default batches. `jetsink check` prints the memory to plan for.
resources:
  requests: { cpu: 100m, memory: 256Mi }
  limits: { memory: 512Mi }

livenessProbe:
  httpGet: { path: /livez, port: admin }
  timeoutSeconds: 5
readinessProbe:
  # "" = /readyz with config, and /livez with pipelines, so that one pipeline that is down does not hold up a rollout.
  httpGet: { path: "", port: admin }
  periodSeconds: 5
  timeoutSeconds: 5
# At least delivery.shutdown_timeout and 6 seconds.
terminationGracePeriodSeconds: 45

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }

# jetsink does not use the Kubernetes API. An account is useful for the workload identity of a cloud.
serviceAccount:
  create: false
  # "" = the name of the workload if the chart creates the account, else the namespace's default account.
  name: ""
  annotations: {}
  # Whether the pods get a token for the Kubernetes API.
  automount: false

podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
topologySpreadConstraints: []
priorityClassName: ""

# Added to the jetsink container.
extraEnv: []
extraEnvFrom: []
extraVolumeMounts: []
# Added to the pod. The volumes of the chart are "config", "secret" and, with persistence, "data".
extraVolumes: []
extraContainers: []
extraInitContainers: []

# Needs the Prometheus operator.
podMonitor:
  enabled: false
  # The labels by which your Prometheus selects monitors, such as { release: kube-prometheus-stack }.
  labels: {}
  # "" = the default of Prometheus.
  interval: ""
  scrapeTimeout: ""
  relabelings: []
  metricRelabelings: []

# The admin listener has no authentication, so the policy admits only prometheusNamespace.
networkPolicy:
  enabled: true
  # More ingress rules, for example for the port of a sidecar.
  extraIngress: []
# The namespace whose pods may read the metrics.
prometheusNamespace: monitoring

podDisruptionBudget:
  enabled: true

# Any other fields of the pod and of the jetsink container. They take precedence over the values above.
# Volumes, mounts and variables are merged by name. Any other list replaces the whole list.
pod: {}
container: {}

# More objects of any kind.
extraObjects: []
