{{- $name := include "althing.name" . -}}
{{- $domain := include "althing.domain" . -}}
{{- $replicas := int .Values.replicas -}}
{{- $initialReplicas := int .Values.initialReplicas -}}
{{- if and (gt $replicas 0) (lt $replicas $initialReplicas) -}}
{{- fail "Cannot use replicas below initialReplicas: a new cluster would wait for the missing pods; lower both" -}}
{{- end -}}
{{- $initial := list -}}
{{- range $ordinal := until $initialReplicas -}}
{{- $pod := printf "%s-%d" $name $ordinal -}}
{{- $initial = append $initial (dict "id" (add1 $ordinal) "name" $pod "peer" (printf "%s.%s:7401" $pod $domain)) -}}
{{- end -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "althing.labels" . | nindent 4 }}
data:
  {{- $used := dict }}
  {{- range $ordinal := until $replicas }}
  {{- $pod := printf "%s-%d" $name $ordinal }}
  {{- $id := get $.Values.nodeIds (toString $ordinal) | default (add1 $ordinal) | int }}
  {{- if hasKey $used (toString $id) }}
  {{- fail (printf "Cannot give node id %d to both %s and %s: correct nodeIds" $id (get $used (toString $id)) $pod) }}
  {{- end }}
  {{- $_ := set $used (toString $id) $pod }}
  {{- $config := dict "id" $id "name" $pod "certsDir" (printf "/etc/althing/tls/%s" $pod) }}
  {{- $_ := set $config "advertise" (printf "%s.%s:7400" $pod $domain) }}
  {{- $_ := set $config "peerAdvertise" (printf "%s.%s:7401" $pod $domain) }}
  {{- if and (lt $ordinal $initialReplicas) (eq $id (add1 $ordinal)) }}
  {{- $_ := set $config "initialCluster" $initial }}
  {{- else }}
  {{- $_ := set $config "join" true }}
  {{- end }}
  {{ $pod }}.json: | {{- merge $config (include "althing.sharedConfig" $ | fromJson) | toPrettyJson | nindent 4 }}
  {{- end }}
