{{- include "jetsink.completePipelines" . }}
{{- if eq (include "jetsink.workloadKind" .) "Deployment" }}
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "jetsink.metadata" . | nindent 2 }}
spec:
  {{- with include "jetsink.replicas" . }}
  replicas: {{ . }}
  {{- end }}
{{- /* A new pod can wait for the old one, as with ack_policy = "all", so the old one stops first. */}}
  {{- $oldPodFirst := dict "type" "RollingUpdate" "rollingUpdate" (dict "maxSurge" 0 "maxUnavailable" 1) }}
  strategy: {{- .Values.updateStrategy | default $oldPodFirst | toYaml | nindent 4 }}
  selector:
    matchLabels: {{- include "jetsink.selectorLabels" . | nindent 6 }}
  template: {{- include "jetsink.podTemplate" . | nindent 4 }}
{{- end }}
