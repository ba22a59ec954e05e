# Two relays that share the outbox's lanes. Load the image into the cluster, or push it to your registry and change
# its name below. Then create a Secret with the URLs:
#
#   docker build -f ops/docker/Dockerfile -t posthaste:0.2.0 .
#   kubectl create secret generic posthaste --from-file=database-url --from-file=rabbitmq-url
#   kubectl apply -f ops/kubernetes/relay.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: posthaste
  labels: {app.kubernetes.io/name: posthaste}
data:
  posthaste.toml: |
    [database]
    url_file = "/run/secrets/posthaste/database-url"

    [relay]
    to_file = "/run/secrets/posthaste/rabbitmq-url"
    drain_timeout = "30s"

    [http]
    listen = "0.0.0.0:9186"

    [log]
    format = "json"
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: posthaste
  labels: {app.kubernetes.io/name: posthaste}
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/name: posthaste}
  # Before you send messages elsewhere or change their ids, scale to zero. See docs/production.md#changing-a-setting.
  strategy:
    rollingUpdate:
      # A terminating relay releases its lanes before it exits.
      maxUnavailable: 0
      maxSurge: 1
  template:
    metadata:
      labels: {app.kubernetes.io/name: posthaste}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9186"
        prometheus.io/path: /metrics
    spec:
      # A Service named `posthaste` would inject variables that begin with POSTHASTE_.
      enableServiceLinks: false
      # Longer than drain_timeout.
      terminationGracePeriodSeconds: 45
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      initContainers:
        - name: config
          image: &image posthaste:0.2.0
          imagePullPolicy: IfNotPresent
          args: ["config", "check", "--config", "/etc/posthaste/posthaste.toml"]
          resources: &resources
            requests:
              cpu: 100m
              memory: 64Mi
            limits:
              # Allow at least twice window_bytes.
              memory: 192Mi
          securityContext: &security
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: ["ALL"]
          volumeMounts: &mounts
            - name: config
              mountPath: /etc/posthaste
            - name: secrets
              mountPath: /run/secrets/posthaste
              readOnly: true
      containers:
        - name: relay
          image: *image
          imagePullPolicy: IfNotPresent
          args: ["relay", "--config", "/etc/posthaste/posthaste.toml"]
          env:
            - name: POSTHASTE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
          ports:
            - name: http
              containerPort: 9186
          # A restart ends no outage, so this probe ignores the database and the destinations.
          livenessProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 10
            failureThreshold: 6
          # A new pod that cannot use the database stops the rollout. Plain /readyz would also fail in every pod
          # while one destination is down, and no fix could be rolled out.
          readinessProbe:
            httpGet:
              path: /readyz?exclude=destinations
              port: http
            periodSeconds: 5
            failureThreshold: 3
          resources: *resources
          securityContext: *security
          volumeMounts: *mounts
      volumes:
        - name: config
          configMap:
            name: posthaste
        - name: secrets
          secret:
            secretName: posthaste
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: posthaste
  labels: {app.kubernetes.io/name: posthaste}
spec:
  # Allow evicting a relay that is not ready because the database is down.
  unhealthyPodEvictionPolicy: AlwaysAllow
  minAvailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: posthaste}
