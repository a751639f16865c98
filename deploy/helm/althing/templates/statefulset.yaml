{{- $name := include "althing.name" . -}}
{{- $drainMs := add (dig "shutdownDelayMs" 5000 .Values.config) (mul 2 (dig "shutdownGraceMs" 15000 .Values.config)) -}}
{{- if le (mul 1000 .Values.terminationGracePeriodSeconds) $drainMs -}}
{{- fail (printf "Cannot drain a pod before it is killed: raise terminationGracePeriodSeconds above %d" (div $drainMs 1000)) -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "althing.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-peers
  # No pod is ready before a quorum runs, so they start together. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  # Lets a restarted node catch up before an update stops the next one.
  minReadySeconds: 15
  selector:
    matchLabels: {{- include "althing.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "althing.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        checksum/config: {{ include "althing.sharedConfig" . | sha256sum }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ . | quote }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      priorityClassName: {{ .Values.priorityClassName | quote }}
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      {{- $pods := dict "matchLabels" (include "althing.selector" . | fromYaml) }}
      {{- $machine := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $pods }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "hard" }}
          requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $machine }}]
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 100, podAffinityTerm: {{ toJson $machine }} }]
          {{- end }}
      {{- with .Values.zones.topologyKey }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: {{ . }}
          whenUnsatisfiable: {{ $.Values.zones.whenUnsatisfiable }}
          labelSelector: {{ toJson $pods }}
      {{- end }}
      containers:
        - name: althing
          image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [node, --config, "/etc/althing/config/$(POD_NAME).json"]
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            {{- with .Values.zones.podLabel }}
            - name: ALTHING_ZONE
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['{{ . }}']" } }
            {{- end }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - { name: public, containerPort: 7400 }
            - { name: peer, containerPort: 7401 }
          # Allows ten minutes for the replay of the WAL.
          startupProbe:
            httpGet: { path: /_althing/livez, port: public, scheme: HTTPS }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /_althing/livez, port: public, scheme: HTTPS }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /_althing/readyz, port: public, scheme: HTTPS }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 2
          resources: {{ toJson .Values.resources }}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/althing }
            - { name: tmp, mountPath: /tmp }
            - { name: config, mountPath: /etc/althing/config, readOnly: true }
            - { name: tls, mountPath: /etc/althing/tls, readOnly: true }
            {{- if .Values.tls.publicSecret }}
            - { name: public, mountPath: /etc/althing/public, readOnly: true }
            {{- end }}
            {{- if .Values.administrator.passwordSecret }}
            - { name: administrator, mountPath: /etc/althing/administrator, readOnly: true }
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - { name: tmp, emptyDir: {} }
        - { name: config, configMap: { name: {{ $name }} } }
        # All pods of a StatefulSet have the same volumes, so each mounts every node's secret. The list grows in steps
        # of eight, because a change of it restarts all pods.
        - name: tls
          projected:
            defaultMode: 0440
            sources:
              {{- range $ordinal := until (int (mul 8 (div (add (max .Values.replicas 1) 7) 8))) }}
              {{- $pod := printf "%s-%d" $name $ordinal }}
              - secret:
                  name: {{ $pod }}{{ $.Values.tls.secretSuffix }}
                  optional: true
                  items:
                    {{- range $file := list "ca.crt" "tls.crt" "tls.key" }}
                    - { key: {{ $file }}, path: {{ $pod }}/{{ $file }} }
                    {{- end }}
              {{- end }}
        {{- with .Values.tls.publicSecret }}
        - { name: public, secret: { secretName: {{ . }}, defaultMode: 0440 } }
        {{- end }}
        {{- with .Values.administrator.passwordSecret }}
        # Optional, so that the secret can be deleted once the cluster has formed.
        - { name: administrator, secret: { secretName: {{ . }}, defaultMode: 0440, optional: true } }
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: { storage: {{ .Values.storage.size }} }
