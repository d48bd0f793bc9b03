apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "millpond.name" . | quote }}
  labels: {{- include "millpond.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.nodes }}
  serviceName: {{ include "millpond.name" . | quote }}
  # No node is ready before the others run, so the default policy would never start the second.
  # Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "millpond.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "millpond.selector" . | nindent 8 }}
      annotations:
        # New settings restart the pods. A new number of nodes does not.
        checksum/config: {{ toJson .Values.config | sha256sum | quote }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      terminationGracePeriodSeconds: 30
      # The variables of a service named millpond-metrics would be read as settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          {{- $selector := dict "matchLabels" (include "millpond.selector" . | fromYaml) }}
          {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector }}
          {{- if eq .Values.antiAffinity "preferred" }}
          {{- $term = dict "weight" 100 "podAffinityTerm" $term }}
          {{- end }}
          {{ .Values.antiAffinity }}DuringSchedulingIgnoredDuringExecution: {{ list $term | toJson }}
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      topologySpreadConstraints: {{ toJson .Values.topologySpreadConstraints }}
      containers:
        - name: millpond
          image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - node
            - --config=/etc/millpond/config/millpond.config.json
            # The root of a volume belongs to root, so the node makes a directory of its own.
            - --data=/home/node/data/millpond
            - --metrics-host=0.0.0.0
            - --metrics-port=9464
          env:
            - name: MILLPOND_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: MILLPOND_HOST
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            {{- with .Values.env }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - name: metrics
              containerPort: 9464
          startupProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 150
          # Not /healthz: when NATS is down, all nodes are unhealthy, and restarts do not help.
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 2
            timeoutSeconds: 5
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - { name: data, mountPath: /home/node/data }
            - { name: config, mountPath: /etc/millpond/config, readOnly: true }
            - { name: tmp, mountPath: /tmp }
            {{- if .Values.secretName }}
            - { name: secrets, mountPath: /etc/millpond/secrets, readOnly: true }
            {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ include "millpond.name" . | quote }}
        - name: tmp
          emptyDir: {}
        {{- with .Values.secretName }}
        - name: secrets
          secret:
            secretName: {{ quote . }}
            defaultMode: 288 # 0440
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size | quote }}
