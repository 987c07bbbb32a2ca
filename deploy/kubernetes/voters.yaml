# The voters hold the cluster's state, nets and games, and run no jobs.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ringrift
spec:
  replicas: 3
  serviceName: ringrift-voters
  podManagementPolicy: Parallel # no voter becomes ready alone
  minReadySeconds: 30 # lets cached DNS records expire before a rolling update stops the next voter
  selector:
    matchLabels: {app.kubernetes.io/component: voter}
  template:
    metadata:
      labels: {app.kubernetes.io/component: voter}
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/component: voter}
      containers:
        - name: ringrift
          image: ringrift
          args:
            - --host=0.0.0.0
            - --advertise=$(POD_NAME).ringrift-voters:8770
            - --peers=ringrift-0.ringrift-voters,ringrift-1.ringrift-voters,ringrift-2.ringrift-voters
            - --bootstrap-expect=3 # two voters with new volumes must not form a second cluster
            - --admin-token-file=/run/secrets/ringrift/admin-token
            - --set=node.cluster_token_file=/run/secrets/ringrift/cluster-token
            - --set=node.coordinator=true
            - --set=node.allowed_hosts=ringrift,ringrift.$(NAMESPACE),ringrift.$(NAMESPACE).svc,ringrift.$(NAMESPACE).svc.cluster.local
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          ports:
            - {name: http, containerPort: 8770}
            - {name: probes, containerPort: 8780}
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 4Gi}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 50Gi}
---
# Gives each voter a stable name.
apiVersion: v1
kind: Service
metadata:
  name: ringrift-voters
spec:
  clusterIP: None
  publishNotReadyAddresses: true # voters must find each other to become ready
  selector: {app.kubernetes.io/component: voter}
  ports:
    - {name: http, port: 8770, targetPort: http}
---
# The API and the dashboard, on any voter that is ready.
apiVersion: v1
kind: Service
metadata:
  name: ringrift
spec:
  sessionAffinity: ClientIP # a dashboard session is valid on one node
  selector: {app.kubernetes.io/component: voter}
  ports:
    - {name: http, port: 8770, targetPort: http}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ringrift-voters
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/component: voter}
