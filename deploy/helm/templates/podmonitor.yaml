{{- if .Values.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "jetsink.fullname" . | quote }}
  labels: {{- include "jetsink.labelsWith" (list . .Values.podMonitor.labels) | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "jetsink.selectorLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: admin
      {{- with .Values.podMonitor.interval }}
      interval: {{ quote . }}
      {{- end }}
      {{- with .Values.podMonitor.scrapeTimeout }}
      scrapeTimeout: {{ quote . }}
      {{- end }}
      relabelings:
        # The alerts expect this name.
        - { action: replace, targetLabel: job, replacement: jetsink }
        {{- with .Values.podMonitor.relabelings }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.podMonitor.metricRelabelings }}
      metricRelabelings: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
