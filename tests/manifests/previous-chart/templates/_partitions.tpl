{{- /*
consumer.partitions.daemons of the configuration; empty without partitions. It is no chart value,
which could contradict the file. Older versions of Helm cannot parse TOML, so the pattern covers the
three ways to write the key: inline, dotted, and under a header.
*/}}
{{- define "jetsink.partitionDaemons" -}}
{{- $text := regexReplaceAll `(?m)#.*$` (include "jetsink.configText" .) "" }}
{{- $pattern := `\bpartitions["']?\s*(=\s*\{[^{}]*?|\.\s*["']?|\][^\[]*?)\bdaemons["']?\s*=\s*["']?[0-9]+` }}
{{- /* The text of config comes first, and takes precedence over that of common. */}}
{{- $daemons := regexFind $pattern $text | regexFind `[0-9]+$` }}
{{- range include "jetsink.userEnv" . | fromYamlArray }}
{{- if eq (toString .name) "JETSINK_CONSUMER__PARTITIONS__DAEMONS" }}
{{- $daemons = required "JETSINK_CONSUMER__PARTITIONS__DAEMONS decides the number of pods, so the chart must be able to read it: give it a value, not valueFrom" .value }}
{{- end }}
{{- end }}
{{- $daemons }}
{{- end }}

{{- /* The variables that the values add to the jetsink container. The later of two takes precedence. */}}
{{- define "jetsink.userEnv" -}}
{{- concat (.Values.extraEnv | default list) ((.Values.container).env | default list) | toYaml }}
{{- end }}

{{- /* Refuses values with which the partitions would not get one home daemon each. */}}
{{- define "jetsink.checkPartitions" -}}
{{- $daemons := include "jetsink.partitionDaemons" . }}
{{- $replicas := include "jetsink.replicas" . }}
{{- if .Values.pipelines }}
{{- fail "pipelines cannot have consumer.partitions: install that file as a release of its own, with --set-file config=FILE" }}
{{- end }}
{{- if not (has $replicas (list "0" $daemons)) }}
{{- fail (printf "replicaCount is %s, but consumer.partitions.daemons is %s: set replicaCount and replicas to null, and change daemons to scale" $replicas $daemons) }}
{{- end }}
{{- range .Values.extraObjects }}
{{- if and (has .kind (list "HorizontalPodAutoscaler" "ScaledObject")) (eq (toString ((.spec).scaleTargetRef).name) (include "jetsink.fullname" $)) }}
{{- fail (printf "consumer.partitions needs exactly %s pods, so it cannot be autoscaled: remove the %s from extraObjects" $daemons .kind) }}
{{- end }}
{{- end }}
{{- range include "jetsink.userEnv" . | fromYamlArray }}
{{- if and (eq (toString .name) "JETSINK_INSTANCE") .value (not (contains "$(" (toString .value))) }}
{{- fail "JETSINK_INSTANCE is the same in all pods, but consumer.partitions takes each daemon's number from it: remove the variable, and the chart sets it to the pod's name" }}
{{- end }}
{{- end }}
{{- if eq (toString (.Values.updateStrategy).type) "Recreate" }}
{{- fail "consumer.partitions runs as a StatefulSet, which has no strategy Recreate and never runs a pod twice: remove updateStrategy" }}
{{- end }}
{{- end }}
