{{/* Pods are named after it, and the name of a node cannot have dots. */}}
{{- define "millpond.name" -}}
{{ .Release.Name | replace "." "-" | trunc 52 | trimSuffix "-" }}
{{- end }}

{{- define "millpond.selector" -}}
app.kubernetes.io/name: millpond
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "millpond.labels" -}}
{{ include "millpond.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}
