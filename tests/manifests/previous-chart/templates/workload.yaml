apiVersion: apps/v1
kind: {{ ternary "StatefulSet" "Deployment" .Values.persistence.enabled }}
metadata:
  name: {{ .Release.Name }}
spec:
  {{- if ne .Values.replicas nil }}
  replicas: {{ .Values.replicas }}
  {{- end }}
  selector:
    matchLabels: {{ include "jetsink.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{ include "jetsink.labels" . | nindent 8 }}
      annotations:
        # A changed configuration restarts the pods.
        checksum/config: {{ sha256sum .Values.config }}
    spec: {{ mustMergeOverwrite (include "jetsink.pod" . | fromYaml) .Values.pod | toYaml | nindent 6 }}
  {{- with .Values.persistence }}
  {{- if .enabled }}
  serviceName: {{ $.Release.Name }}
  podManagementPolicy: Parallel
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .storageClassName }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: { storage: {{ .size }} }
  {{- end }}
  {{- end }}
