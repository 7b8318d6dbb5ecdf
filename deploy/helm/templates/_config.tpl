{{- /* The data of the ConfigMap. A key cannot contain "/", so the volume maps keys to paths. */}}
{{- define "jetsink.configData" -}}
{{- $data := dict }}
{{- if and .Values.config .Values.pipelines }}
{{- fail "config and pipelines are both set: move the text of config into pipelines, and add --set config=" }}
{{- else if not .Values.pipelines }}
{{- $missing := "config is not set: add --set-file config=jetsink.toml, or --set-file pipelines.NAME=FILE for each pipeline" }}
{{- $_ := set $data "jetsink.toml" (required $missing .Values.config) }}
{{- end }}
{{- range $name, $text := .Values.pipelines }}
{{- $_ := set $data (printf "pipelines.%s.toml" $name) $text }}
{{- end }}
{{- with .Values.common }}
{{- $_ := set $data "common.toml" . }}
{{- end }}
{{- toYaml $data }}
{{- end }}

{{- /* What `jetsink run -c` gets. */}}
{{- define "jetsink.configPath" -}}
/etc/jetsink/{{ empty .Values.pipelines | ternary "jetsink.toml" "pipelines" }}
{{- end }}

{{- /* The text of all files. */}}
{{- define "jetsink.configText" -}}
{{- .Values.config }}
{{- range .Values.pipelines }}
{{ . }}
{{- end }}
{{- with .Values.common }}
{{ . }}
{{- end }}
{{- end }}

{{- /* Takes the context and a pattern. Not empty if a line of some file matches outside a comment. */}}
{{- define "jetsink.configHas" -}}
{{- regexFind (print `(?m)^[^#\n]*\b` (last .)) (include "jetsink.configText" (first .)) }}
{{- end }}
