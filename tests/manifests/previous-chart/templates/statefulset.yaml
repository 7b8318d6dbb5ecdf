{{- include "jetsink.completePipelines" . }}
{{- if include "jetsink.partitionDaemons" . }}
{{- include "jetsink.checkPartitions" . }}
{{- end }}
{{- if eq (include "jetsink.workloadKind" .) "StatefulSet" }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "jetsink.metadata" . | nindent 2 }}
spec:
  {{- with include "jetsink.replicas" . }}
  replicas: {{ . }}
  {{- end }}
  {{- with .Values.updateStrategy }}
  updateStrategy: {{- toYaml . | nindent 4 }}
  {{- end }}
  serviceName: {{ include "jetsink.fullname" . | quote }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "jetsink.selectorLabels" . | nindent 6 }}
  template: {{- include "jetsink.podTemplate" . | nindent 4 }}
  {{- if .Values.persistence.enabled }}
  {{- /* Immutable, so it has no labels: those of a new version would break the upgrade. */}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClassName }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ quote .Values.persistence.size }}
  {{- end }}
{{- end }}
