# For clients: only ready pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "althing.name" . }}
  labels: {{- include "althing.labels" . | nindent 4 }}
  annotations: {{- toYaml .Values.service.annotations | nindent 4 }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "althing.selector" . | nindent 4 }}
  ports:
    - { name: public, port: {{ .Values.service.port }}, targetPort: public }
---
# The names of the pods. A pod becomes ready only after it has reached the others, so all addresses are published.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "althing.name" . }}-peers
  labels: {{- include "althing.labels" . | nindent 4 }}
    app.kubernetes.io/component: peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "althing.selector" . | nindent 4 }}
  ports:
    - { name: public, port: 7400, targetPort: public }
    - { name: peer, port: 7401, targetPort: peer }
