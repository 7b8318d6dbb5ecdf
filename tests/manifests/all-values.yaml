# A value for each setting that reaches an object. chart.py looks for them there.
image: { repository: registry.example/jetsink, tag: 20261226, pullPolicy: Always }
imagePullSecrets: [{ name: registry }]
config: "#"
nameOverride: sink
fullnameOverride: orders
commonLabels: { team: shop }
replicaCount: 0
updateStrategy: { type: OnDelete }
resources:
  limits: { memory: 1Gi }
livenessProbe: { failureThreshold: 9 }
readinessProbe:
  httpGet: { path: /readyz/archive }
terminationGracePeriodSeconds: 90
podSecurityContext: { runAsUser: 1000680000, fsGroup: null }
securityContext: { readOnlyRootFilesystem: false }
serviceAccount:
  create: true
  annotations: { example.com/role: archive }
podAnnotations: { prometheus.io/scrape: true, prometheus.io/port: 9464, template: "{{ .Data }}\n# text: 1" }
podLabels: { tier: 1, app.kubernetes.io/name: ignored }
nodeSelector: { fast: true }
tolerations: [{ key: dedicated, operator: Exists }]
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution: [{ topologyKey: kubernetes.io/hostname }]
topologySpreadConstraints: [{ maxSkew: 1, topologyKey: zone, whenUnsatisfiable: ScheduleAnyway }]
priorityClassName: high
extraEnv: [{ name: JETSINK_DELIVERY__BATCH_SIZE, value: "100" }]
extraEnvFrom: [{ secretRef: { name: cloud } }]
extraVolumeMounts: [{ name: schemas, mountPath: /schemas }]
extraVolumes: [{ name: schemas, configMap: { name: schemas } }]
extraContainers: [{ name: mover, image: "mover:1" }]
extraInitContainers: [{ name: prepare, image: "prepare:1" }]
podMonitor:
  enabled: true
  labels: { release: prometheus }
  interval: 15s
networkPolicy:
  extraIngress: [{ ports: [{ port: 8080 }] }]
