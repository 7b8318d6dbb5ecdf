{{- include "jetsink.completeReusedValues" . }}
{{- if eq (include "jetsink.workloadKind" .) "Deployment" }}
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "jetsink.metadata" . | nindent 2 }}
spec:
  {{- with include "jetsink.replicas" . }}
  replicas: {{ . }}
  {{- end }}
  {{- with .Values.updateStrategy }}
  strategy: {{- toYaml . | nindent 4 }}
  {{- end }}
  selector:
    matchLabels: {{- include "jetsink.selectorLabels" . | nindent 6 }}
  template: {{- include "jetsink.podTemplate" . | nindent 4 }}
{{- end }}
