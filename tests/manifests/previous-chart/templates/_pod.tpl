{{- /* The same pod as in deploy/kubernetes/pod/pod.yaml, which has the comments. `tests/run.sh manifests` compares them. */}}
{{- define "jetsink.labels" -}}
app.kubernetes.io/name: jetsink
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "jetsink.container" }}
name: jetsink
image: {{ required "image is not set: build one with deploy/container/build.sh, push it, and add --set image=NAME" .Values.image }}
args: [run, -c, /etc/jetsink/jetsink.toml]
ports:
  - { name: admin, containerPort: 9464 }
livenessProbe:
  httpGet: { path: /livez, port: admin }
  timeoutSeconds: 5
readinessProbe:
  httpGet: { path: /readyz, port: admin }
  periodSeconds: 5
  timeoutSeconds: 5
resources:
  requests: { cpu: 100m, memory: 256Mi }
  limits: { memory: 512Mi }
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
volumeMounts:
  - { name: config, mountPath: /etc/jetsink }
  - { name: secret, mountPath: /run/secrets/jetsink }
  {{- if .Values.persistence.enabled }}
  - { name: data, mountPath: /var/lib/jetsink }
  {{- end }}
{{- end }}

{{- define "jetsink.pod" }}
terminationGracePeriodSeconds: 45
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
containers:
  - {{ mustMergeOverwrite (include "jetsink.container" . | fromYaml) .Values.container | toYaml | nindent 4 }}
volumes:
  - name: config
    configMap: { name: {{ .Release.Name }} }
  - name: secret
    secret: { secretName: {{ .Values.existingSecret | default .Release.Name }}, optional: true }
{{- end }}
