# The pod, as a patch. kustomization.yaml names its targets.
apiVersion: apps/v1
kind: any
metadata:
  name: any
spec:
  selector:
    matchLabels: &labels
      app.kubernetes.io/name: jetsink
      app.kubernetes.io/instance: jetsink
  template:
    metadata:
      labels: *labels
    spec:
      # delivery.shutdown_timeout and 6 seconds for the connection and the sink. The default, 30 seconds, is too short.
      terminationGracePeriodSeconds: 45
      automountServiceAccountToken: false
      # Without this line a Service "jetsink" adds variables JETSINK_…, which look like settings.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: jetsink
          image: jetsink
          args: [run, -c, /etc/jetsink/jetsink.toml]
          ports:
            - { name: admin, containerPort: 9464 }
          # Only a restart helps a loop that stands still. While NATS or the sink is down, the pod is alive and not ready.
          livenessProbe:
            httpGet: { path: /livez, port: admin }
            timeoutSeconds: 5
          readinessProbe:
            httpGet: { path: /readyz, port: admin }
            periodSeconds: 5
            timeoutSeconds: 5
          # Enough for one pipeline with the default batches. `jetsink check` prints the memory to plan for.
          resources:
            requests: { cpu: 100m, memory: 256Mi }
            limits: { memory: 512Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: config, mountPath: /etc/jetsink }
            - { name: secret, mountPath: /run/secrets/jetsink }
      volumes:
        - name: config
          configMap: { name: jetsink }
        # Each key of the Secret "jetsink" is a file. jetsink reads a changed secret without a restart.
        - name: secret
          secret: { secretName: jetsink, optional: true }
