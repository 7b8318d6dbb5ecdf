{{- /*
`helm upgrade --reuse-values` takes the defaults from the installed chart, and ignores values.yaml.
The first chart had few values; this supplies the missing ones that templates rely on. Such a release
is recognized by the absence of nameOverride, which no upgrade can set. tests/manifests/chart.py
checks that the result equals that of values.yaml.
*/}}
{{- define "jetsink.completeReusedValues" -}}
{{- if not (hasKey .Values "nameOverride") }}
{{- range $key, $default := include "jetsink.laterDefaults" . | fromYaml }}
{{- $both := mustMergeOverwrite (dict $key $default) (pick $.Values $key) }}
{{- $_ := set $.Values $key (get $both $key) }}
{{- end }}
{{- end }}
{{- end }}

{{- define "jetsink.laterDefaults" -}}
resources:
  requests: { cpu: 100m, memory: 256Mi }
  limits: { memory: 512Mi }
livenessProbe:
  httpGet: { path: /livez, port: admin }
  timeoutSeconds: 5
readinessProbe:
  httpGet: { port: admin }
  periodSeconds: 5
  timeoutSeconds: 5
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
serviceAccount: { create: false, automount: false }
podMonitor: { enabled: false }
networkPolicy: { enabled: true }
podDisruptionBudget: { enabled: true }
{{- end }}
