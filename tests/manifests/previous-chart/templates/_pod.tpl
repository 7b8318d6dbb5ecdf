{{- /* By default the same pod as in deploy/kubernetes/pod/pod.yaml, which has the comments. `tests/run.sh manifests` compares them. */}}
{{- define "jetsink.podTemplate" -}}
{{- /* A changed configuration restarts the pods. With pipelines, their names count too. */}}
{{- $config := empty .Values.pipelines | ternary (include "jetsink.configText" .) (include "jetsink.configData" .) }}
{{- $annotations := mustMergeOverwrite dict (.Values.podAnnotations | default dict) (dict "checksum/config" (sha256sum $config)) -}}
metadata:
  labels: {{- include "jetsink.labelsWith" (list . .Values.podLabels) | nindent 4 }}
  annotations: {{- include "jetsink.strings" $annotations | nindent 4 }}
spec: {{- include "jetsink.pod" . | nindent 2 }}
{{- end }}

{{- /* The pod with the fields of .Values.pod. */}}
{{- define "jetsink.pod" -}}
{{- $base := include "jetsink.basePod" . | fromYaml }}
{{- $pod := mustMergeOverwrite (deepCopy $base) (deepCopy .Values.pod) }}
{{- include "jetsink.keepEntries" (list $pod $base "volumes") }}
{{- $hasJetsink := false }}
{{- range $pod.containers }}
{{- $hasJetsink = or $hasJetsink (eq (toString .name) "jetsink") (eq (toString .image) (include "jetsink.image" $)) }}
{{- end }}
{{- if not $hasJetsink }}
{{- fail "pod.containers replaces all containers, and none of them is named jetsink: put sidecars into extraContainers" }}
{{- end }}
{{- with .Values.extraContainers }}
{{- $_ := set $pod "containers" (concat $pod.containers .) }}
{{- end }}
{{- toYaml $pod }}
{{- end }}

{{- define "jetsink.basePod" }}
terminationGracePeriodSeconds: {{ toJson .Values.terminationGracePeriodSeconds }}
automountServiceAccountToken: {{ .Values.serviceAccount.automount | default false }}
enableServiceLinks: false
{{- $optional := dict
  "serviceAccountName" (include "jetsink.serviceAccountName" .)
  "securityContext" .Values.podSecurityContext
  "imagePullSecrets" .Values.imagePullSecrets
  "priorityClassName" .Values.priorityClassName
  "nodeSelector" (include "jetsink.strings" .Values.nodeSelector | fromYaml)
  "tolerations" .Values.tolerations
  "affinity" .Values.affinity
  "topologySpreadConstraints" .Values.topologySpreadConstraints
  "initContainers" .Values.extraInitContainers
}}
{{- include "jetsink.fieldsThatAreSet" $optional }}
containers:
  - {{- include "jetsink.container" . | nindent 4 }}
volumes:
  - name: config
    configMap:
      name: {{ include "jetsink.fullname" . | quote }}
      {{- if .Values.pipelines }}
      items:
        {{- range $name, $_ := .Values.pipelines }}
        - { key: "pipelines.{{ $name }}.toml", path: "pipelines/{{ $name }}.toml" }
        {{- end }}
        {{- if .Values.common }}
        - { key: common.toml, path: common.toml }
        {{- end }}
      {{- end }}
  - name: secret
    secret:
      secretName: {{ .Values.existingSecret | default (include "jetsink.fullname" .) | quote }}
      optional: true
  {{- range .Values.extraVolumes }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{- /* Renders the entries of a dict that are not empty. */}}
{{- define "jetsink.fieldsThatAreSet" }}
{{- range $key, $value := . }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{- /*
Takes a merged object, its base, and the key of a list. A merge replaces lists, so this puts back each
entry of the base whose name and mount path are still free.
*/}}
{{- define "jetsink.keepEntries" }}
{{- $merged := index . 0 }}
{{- $key := index . 2 }}
{{- $entries := get $merged $key | default list }}
{{- $kept := list }}
{{- range $entry := get (index . 1) $key | default list }}
{{- $replaced := false }}
{{- range $entries }}
{{- $replaced = or $replaced (eq .name $entry.name) (and .mountPath (eq .mountPath $entry.mountPath)) }}
{{- end }}
{{- if not $replaced }}
{{- $kept = append $kept $entry }}
{{- end }}
{{- end }}
{{- if $kept }}
{{- $_ := set $merged $key (concat $kept $entries) }}
{{- end }}
{{- end }}
