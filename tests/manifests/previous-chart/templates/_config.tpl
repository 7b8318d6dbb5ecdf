{{- /* Adds the files of a generated directory to .Values.pipelines, which all other templates read. */}}
{{- define "jetsink.completePipelines" -}}
{{- $files := dict }}
{{- range $file, $text := (.Values.directory | default "" | fromYaml).data }}
{{- if and (hasSuffix ".toml" $file) (not (hasPrefix "." $file)) }}
{{- $_ := set $files (trimSuffix ".toml" $file) $text }}
{{- end }}
{{- end }}
{{- if and .Values.directory (not $files) }}
{{- fail "directory has no .toml file: pass the output of kubectl create configmap pipelines --from-file=DIRECTORY --dry-run=client -o yaml" }}
{{- end }}
{{- $files = merge $files (.Values.pipelines | default dict) }}
{{- /* Generated files look for their shared file beside them, also if it was passed as common. */}}
{{- range $shared := list "shared-by-pipelines" "shared-by-watchers" }}
{{- $isExtended := regexMatch (printf `(?m)^extends = "%s\.toml"` $shared) (values $files | join "\n") }}
{{- if and $isExtended $.Values.common (not (hasKey $files $shared)) }}
{{- $_ := set $files $shared $.Values.common }}
{{- end }}
{{- end }}
{{- $_ := set .Values "pipelines" $files }}
{{- end }}

{{- /* The data of the ConfigMap. A key cannot contain "/", so the volume maps keys to paths. */}}
{{- define "jetsink.configData" -}}
{{- $data := dict }}
{{- if and .Values.config .Values.pipelines }}
{{- fail "config and pipelines are both set: move the text of config into pipelines, and add --set config=" }}
{{- else if not .Values.pipelines }}
{{- $missing := "config is not set: add --set-file config=jetsink.toml, or pass several pipelines in directory or pipelines" }}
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
