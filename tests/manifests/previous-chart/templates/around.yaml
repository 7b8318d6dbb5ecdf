apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
data:
  jetsink.toml: |
    {{- required "config is not set: add --set-file config=jetsink.toml" .Values.config | nindent 4 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{ include "jetsink.labels" . | nindent 6 }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
spec:
  podSelector:
    matchLabels: {{ include "jetsink.labels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - namespaceSelector:
            matchLabels: { kubernetes.io/metadata.name: {{ .Values.prometheusNamespace }} }
      ports:
        - port: admin
{{- range .Values.extraObjects }}
---
{{ toYaml . }}
{{- end }}
