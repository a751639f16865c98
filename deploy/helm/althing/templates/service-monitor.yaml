{{- if .Values.serviceMonitor.enabled }}
{{- $name := include "althing.name" . }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{- include "althing.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  jobLabel: app.kubernetes.io/name
  # The headless service, because it also lists the pods that are not ready.
  selector:
    matchLabels: {{- include "althing.selector" . | nindent 6 }}
      app.kubernetes.io/component: peers
  endpoints:
    - port: public
      path: /_althing/metrics
      scheme: https
      interval: {{ .Values.serviceMonitor.interval }}
      authorization:
        credentials:
          name: {{ required "Cannot scrape metrics without a token: set serviceMonitor.tokenSecret" .Values.serviceMonitor.tokenSecret }}
          key: token
      tlsConfig:
        {{- if .Values.tls.publicSecret }}
        serverName: {{ required "Cannot verify tls.publicSecret: set serviceMonitor.serverName" .Values.serviceMonitor.serverName }}
        {{- else }}
        serverName: {{ .Values.serviceMonitor.serverName | default (printf "%s.%s.svc" $name .Release.Namespace) }}
        ca:
          secret: { name: {{ $name }}-0{{ .Values.tls.secretSuffix }}, key: ca.crt }
        {{- end }}
{{- end }}
