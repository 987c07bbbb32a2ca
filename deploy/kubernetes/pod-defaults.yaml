# Applies to all pods. Meets the Pod Security Standard `restricted`.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: all-workloads
spec:
  template:
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false # their variables would also begin with RINGRIFT_
      terminationGracePeriodSeconds: 90 # jobs save their work, workers hand over files, and `serve` finishes requests
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: ringrift
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          terminationMessagePolicy: FallbackToLogsOnError
          startupProbe:
            httpGet: {path: /livez, port: probes}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 120
          livenessProbe: # a node closes its ports while it downloads the state after joining
            httpGet: {path: /livez, port: probes}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 12
          readinessProbe:
            httpGet: {path: /readyz, port: probes}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 3
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: tokens, mountPath: /run/secrets/ringrift, readOnly: true}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: tokens
          secret:
            secretName: ringrift-tokens
            defaultMode: 288 # 0440: world-readable tokens are refused
