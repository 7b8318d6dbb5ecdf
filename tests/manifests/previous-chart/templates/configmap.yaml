{{- include "jetsink.completePipelines" . -}}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "jetsink.metadata" . | nindent 2 }}
data: {{- include "jetsink.configData" . | nindent 2 }}
