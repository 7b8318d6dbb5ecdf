{{- /* The jetsink container with the fields of .Values.container. */}}
{{- define "jetsink.container" -}}
{{- $base := include "jetsink.baseContainer" . | fromYaml }}
{{- $container := mustMergeOverwrite (deepCopy $base) (deepCopy .Values.container) }}
{{- include "jetsink.keepEntries" (list $container $base "volumeMounts") }}
{{- include "jetsink.keepEntries" (list $container $base "env") }}

{{- /*
Probes and Prometheus cannot reach a listener on loopback or on another port. A folder always gets the
variable: the file with [admin] could be wrong, and failing probes would stop the other pipelines.
*/}}
{{- range $container.ports }}
{{- if eq (toString .name) "admin" }}
{{- $port := int .containerPort }}
{{- $pattern := printf `listen\s*=\s*["'](0\.0\.0\.0|\[::\]):%d["']` $port }}
{{- $reachable := include "jetsink.configHas" (list $ $pattern) }}
{{- if or $.Values.pipelines (not $reachable) }}
{{- $host := contains "[::]" $reachable | ternary "[::]" "0.0.0.0" }}
{{- $listen := dict "name" "JETSINK_ADMIN__LISTEN" "value" (printf "%s:%d" $host $port) }}
{{- include "jetsink.keepEntries" (list $container (dict "env" (list $listen)) "env") }}
{{- end }}
{{- end }}
{{- end }}

{{- /* The host name would do, except with hostNetwork or setHostnameAsFQDN. */}}
{{- if include "jetsink.partitionDaemons" . }}
{{- $instance := dict "name" "JETSINK_INSTANCE" "valueFrom" (dict "fieldRef" (dict "fieldPath" "metadata.name")) }}
{{- include "jetsink.keepEntries" (list $container (dict "env" (list $instance)) "env") }}
{{- end }}

{{- /* /readyz of a folder fails if any pipeline is down, and a pod that is not ready stops a rollout. */}}
{{- with ($container.readinessProbe).httpGet }}
{{- $_ := set . "path" (.path | default (empty $.Values.pipelines | ternary "/readyz" "/livez")) }}
{{- end }}
{{- toYaml $container }}
{{- end }}

{{- define "jetsink.baseContainer" }}
name: jetsink
image: {{ include "jetsink.image" . | quote }}
args: [run, -c, {{ include "jetsink.configPath" . }}{{ if .Values.dlqInit }}, --dlq-init{{ end }}]
ports:
  - { name: admin, containerPort: 9464 }
{{- $optional := dict
  "env" .Values.extraEnv
  "envFrom" .Values.extraEnvFrom
  "livenessProbe" .Values.livenessProbe
  "readinessProbe" .Values.readinessProbe
  "resources" .Values.resources
  "securityContext" .Values.securityContext
}}
{{- if kindIs "map" .Values.image }}
{{- $_ := set $optional "imagePullPolicy" .Values.image.pullPolicy }}
{{- end }}
{{- include "jetsink.fieldsThatAreSet" $optional }}
volumeMounts:
  - { name: config, mountPath: /etc/jetsink }
  - { name: secret, mountPath: /run/secrets/jetsink }
  {{- if .Values.persistence.enabled }}
  - { name: data, mountPath: /var/lib/jetsink }
  {{- end }}
  {{- range .Values.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end }}
