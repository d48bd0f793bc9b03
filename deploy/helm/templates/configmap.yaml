{{- $config := .Values.config }}
{{- if not (dig "nats" "servers" "" $config) }}
{{- fail "Set config.nats.servers, for example to nats://nats:4222" }}
{{- end }}
{{- range $path := list (list "nats" "pass") (list "nats" "token") (list "dashboard" "adminToken") }}
{{- if dig (first $path) (last $path) "" $config }}
{{- $name := join "." $path }}
{{- fail (printf "config.%s would be readable in a ConfigMap. Use secretName and config.%sFile" $name $name) }}
{{- end }}
{{- end }}
{{- $defaults := dict "cluster" (include "millpond.name" .) "expectNodes" (max 1 .Values.nodes) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "millpond.name" . | quote }}
  labels: {{- include "millpond.labels" . | nindent 4 }}
data:
  millpond.config.json: {{ mergeOverwrite $defaults $config | toJson | quote }}
