# docs/guides/kubernetes.md shows how to use this chart.

# The image, which you have built and pushed. Required.
image: ""
# The configuration, as text: helm … --set-file config=jetsink.toml. Required.
config: ""
# A Secret; each of its keys is a file in /run/secrets/jetsink. "" = the Secret with the name of the release, if there is one.
existingSecret: ""
# null = as it is, 1 at first.
replicas: null

# A volume for each pod at /var/lib/jetsink. Sinks that write no files do not need it: then the pods belong to a Deployment.
persistence:
  enabled: true
  size: 10Gi
  # "" = the default class of the cluster.
  storageClassName: ""

# The namespace whose pods may read the metrics.
prometheusNamespace: monitoring

# Fields of the pod and of its container. They replace those of the chart; a list replaces the whole list.
pod: {}
container: {}

# More objects of any kind.
extraObjects: []
