# `ringrift serve` responds to requests for moves with the cluster's champions.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: ringrift-serve
spec:
  replicas: 1
  selector:
    matchLabels: {app.kubernetes.io/component: serve}
  template:
    metadata:
      labels: {app.kubernetes.io/component: serve}
    spec:
      containers:
        - name: ringrift
          image: ringrift
          command: [tini, -s, --, ringrift, serve]
          args:
            - --host=0.0.0.0
            - --probe-port=8761
            - --tokens=/run/secrets/ringrift/serve-tokens
            - --cluster-token-file=/run/secrets/ringrift/cluster-token
            # Each voter by name, because the Service `ringrift` has no endpoints without a quorum.
            - --follow=http://ringrift-0.ringrift-voters:8770
            - --follow=http://ringrift-1.ringrift-voters:8770
            - --follow=http://ringrift-2.ringrift-voters:8770
          ports:
            - {name: http, containerPort: 8760}
            - {name: probes, containerPort: 8761}
          lifecycle:
            preStop: # requests keep arriving until every proxy has removed the pod
              exec: {command: [sleep, "5"]}
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {cpu: "2", memory: 4Gi}
      volumes:
        - name: data
          emptyDir: {}
        - name: tokens
          secret:
            items: # without the admin token
              - {key: cluster-token, path: cluster-token}
              - {key: serve-tokens, path: serve-tokens}
---
apiVersion: v1
kind: Service
metadata:
  name: ringrift-serve
spec:
  selector: {app.kubernetes.io/component: serve}
  ports:
    - {name: http, port: 8760, targetPort: http}
