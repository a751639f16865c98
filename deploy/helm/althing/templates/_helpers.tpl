{{- define "althing.name" -}}
{{- $name := ternary .Release.Name (printf "%s-althing" .Release.Name) (contains "althing" .Release.Name) -}}
{{- if gt (len $name) 52 }}{{ fail (printf "Cannot name the StatefulSet %s: use a shorter release name" $name) }}{{ end -}}
{{- $name -}}
{{- end -}}

{{- define "althing.selector" -}}
app.kubernetes.io/name: althing
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "althing.labels" -}}
{{ include "althing.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{/* The domain below which each pod has its name. */}}
{{- define "althing.domain" -}}
{{ include "althing.name" . }}-peers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* The fields that all configuration files share, as JSON. */}}
{{- define "althing.sharedConfig" -}}
{{- range $key := list "id" "name" "cluster" "dir" "advertise" "peerAdvertise" "initialCluster" "join" "certsDir" "administrator" -}}
{{- if hasKey $.Values.config $key }}{{ fail (printf "Cannot use config.%s: the chart sets it" $key) }}{{ end -}}
{{- end -}}
{{- $config := dict "cluster" .Values.cluster "dir" "/var/lib/althing/data" "listen" "0.0.0.0:7400" -}}
{{- $_ := set $config "administrator" (dict "name" .Values.administrator.name) -}}
{{- if .Values.administrator.passwordSecret -}}
{{- $_ := set $config "adminPasswordFile" "/etc/althing/administrator/password" -}}
{{- end -}}
{{- if .Values.tls.publicSecret -}}
{{- $_ := set $config "publicCertFile" "/etc/althing/public/tls.crt" -}}
{{- $_ := set $config "publicKeyFile" "/etc/althing/public/tls.key" -}}
{{- end -}}
{{- mergeOverwrite $config .Values.config | toJson -}}
{{- end -}}
