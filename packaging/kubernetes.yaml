# A member of a private overlay, whose account and ticket come from a Secret. Set `image` to your registry's copy.
#
#   kubectl create secret generic overlane --from-file=identity --from-file=passphrase --from-file=ticket
#   kubectl apply -f packaging/kubernetes.yaml
#
# Without OVERLANE_IDENTITY_FILE, the node creates an account on its volume.
apiVersion: v1
kind: Service
metadata:
  name: overlane
spec:
  clusterIP: None
  selector: { app: overlane }
  ports:
    - { name: offers, port: 7420 }
    - { name: links, port: 24000, protocol: UDP }
    - { name: metrics, port: 9464 }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: overlane
spec:
  serviceName: overlane
  # Two pods must never run one account, unless they share a PostgreSQL database.
  replicas: 1
  selector:
    matchLabels: { app: overlane }
  template:
    metadata:
      labels: { app: overlane }
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 7420
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: overlane
          image: overlane
          args: ["--require-private"]
          env:
            # A subdirectory, because the root of some volumes is writable by every user.
            - { name: OVERLANE_HOME, value: /var/lib/overlane/home }
            - { name: OVERLANE_IDENTITY_FILE, value: /run/secrets/overlane/identity }
            - { name: OVERLANE_KEY_PASSPHRASE_FILE, value: /run/secrets/overlane/passphrase }
            - { name: OVERLANE_TICKET_FILE, value: /run/secrets/overlane/ticket }
            - { name: OVERLANE_METRICS, value: "0.0.0.0:9464" }
            - { name: OVERLANE_METRICS_PUBLIC, value: "true" }
          readinessProbe:
            exec: { command: [overlane, health] }
            timeoutSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/overlane }
            - { name: secret, mountPath: /run/secrets/overlane, readOnly: true }
      volumes:
        - name: secret
          # 288 is the mode 0440.
          secret: { secretName: overlane, defaultMode: 288 }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 5Gi }
