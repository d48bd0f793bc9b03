# Only for metrics and the dashboard. Nodes and clients reach each other through NATS.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "millpond.name" . | quote }}
  labels: {{- include "millpond.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # The metrics of a node that is not ready say why.
  publishNotReadyAddresses: true
  selector: {{- include "millpond.selector" . | nindent 4 }}
  ports:
    - name: metrics
      port: 9464
      targetPort: metrics
