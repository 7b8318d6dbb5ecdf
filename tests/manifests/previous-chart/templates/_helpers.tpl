{{- /* Names and selector labels are immutable in a cluster. A change here would break `helm upgrade`. */}}
{{- define "jetsink.fullname" -}}
{{ .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{- define "jetsink.selectorLabels" -}}
app.kubernetes.io/name: {{ .Values.nameOverride | default "jetsink" | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "jetsink.labels" -}}
{{ include "jetsink.labelsWith" (list . dict) }}
{{- end }}

{{- /* Takes the context and more labels. The chart's own labels win, so the selector always matches. */}}
{{- define "jetsink.labelsWith" -}}
{{- $context := first . }}
{{- $standard := dict
  "app.kubernetes.io/version" $context.Chart.AppVersion
  "app.kubernetes.io/managed-by" $context.Release.Service
  "helm.sh/chart" (printf "%s-%s" $context.Chart.Name $context.Chart.Version | replace "+" "_" | trunc 63 | trimAll "-_.")
}}
{{- $selector := include "jetsink.selectorLabels" $context | fromYaml }}
{{- $common := $context.Values.commonLabels | default dict }}
{{- include "jetsink.strings" (mustMergeOverwrite dict $common (last . | default dict) $standard $selector) }}
{{- end }}

{{- define "jetsink.metadata" -}}
name: {{ include "jetsink.fullname" . | quote }}
labels: {{- include "jetsink.labels" . | nindent 2 }}
{{- end }}

{{- /* Labels and annotations must be strings, but --set makes numbers and booleans. */}}
{{- define "jetsink.strings" -}}
{{- $strings := dict }}
{{- range $key, $value := . }}
{{- $_ := set $strings $key (kindIs "string" $value | ternary $value (toJson $value)) }}
{{- end }}
{{- toYaml $strings }}
{{- end }}

{{- define "jetsink.image" -}}
{{- $missing := "image.repository is not set: build an image with deploy/container/build.sh, push it, and add --set image.repository=NAME" }}
{{- $image := .Values.image | default "" }}
{{- if kindIs "string" $image }}
{{- required $missing $image }}
{{- else if $image.digest }}
{{- required $missing $image.repository }}@{{ $image.digest }}
{{- else }}
{{- $tag := $image.tag | default .Chart.AppVersion }}
{{- required $missing $image.repository }}:{{ kindIs "string" $tag | ternary $tag (int64 $tag) }}
{{- end }}
{{- end }}

{{- /* Empty if the chart leaves the number of pods alone. */}}
{{- define "jetsink.replicas" -}}
{{- if ne .Values.replicaCount nil }}
{{- int .Values.replicaCount }}
{{- else if ne .Values.replicas nil }}
{{- int .Values.replicas }}
{{- else }}
{{- include "jetsink.partitionDaemons" . }}
{{- end }}
{{- end }}

{{- /* Volumes and partitions both need pods with stable names. */}}
{{- define "jetsink.workloadKind" -}}
{{- if or .Values.persistence.enabled (include "jetsink.partitionDaemons" .) }}StatefulSet{{ else }}Deployment{{ end }}
{{- end }}

{{- /* Empty for the namespace's default account. */}}
{{- define "jetsink.serviceAccountName" -}}
{{- if .Values.serviceAccount.name }}
{{- .Values.serviceAccount.name }}
{{- else if .Values.serviceAccount.create }}
{{- include "jetsink.fullname" . }}
{{- end }}
{{- end }}
