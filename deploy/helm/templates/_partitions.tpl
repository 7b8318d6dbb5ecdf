{{- /*
consumer.partitions.daemons of the configuration; empty without partitions. The configuration is the
only source of this number, so `jetsink check` sees the same one. Older versions of Helm cannot parse
TOML, so the pattern covers the three ways to write the key: inline, dotted, and under a header.
*/}}
{{- define "jetsink.partitionDaemons" -}}
{{- $text := regexReplaceAll `(?m)#.*$` (include "jetsink.configText" .) "" }}
{{- $pattern := `\bpartitions["']?\s*(=\s*\{[^{}]*?|\.\s*["']?|\][^\[]*?)\bdaemons["']?\s*=\s*["']?[0-9]+` }}
{{- $numbers := list }}
{{- range regexFindAll $pattern $text -1 }}
{{- $numbers = append $numbers (regexFind `[0-9]+$` .) | uniq }}
{{- end }}
{{- range include "jetsink.userEnv" . | fromYamlArray }}
{{- if eq (toString .name) "JETSINK_CONSUMER__PARTITIONS__DAEMONS" }}
{{- $numbers = list (required "JETSINK_CONSUMER__PARTITIONS__DAEMONS decides the number of pods, so the chart must be able to read it: give it a value, not valueFrom" .value) }}
{{- end }}
{{- end }}
{{- if gt (len $numbers) 1 }}
{{- fail (printf "consumer.partitions.daemons is %s in different files, but all pipelines run in the same pods: use one number" (join " and " $numbers)) }}
{{- end }}
{{- join "" $numbers }}
{{- end }}

{{- /* The variables that the values add to the jetsink container. The later of two takes precedence. */}}
{{- define "jetsink.userEnv" -}}
{{- concat (.Values.extraEnv | default list) ((.Values.container).env | default list) | toYaml }}
{{- end }}

{{- /* Refuses values with which a partition would lack its home daemon, or have several. */}}
{{- define "jetsink.checkPartitions" -}}
{{- $daemons := include "jetsink.partitionDaemons" . }}
{{- $replicas := include "jetsink.replicas" . }}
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
