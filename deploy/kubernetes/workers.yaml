# Workers play, train and evaluate. Each pod is a new node with its own name and an empty folder.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: ringrift-worker
spec:
  replicas: 2
  strategy:
    rollingUpdate: {maxSurge: 0, maxUnavailable: 25%} # an extra pod would wait for a free GPU
  selector:
    matchLabels: {app.kubernetes.io/component: worker}
  template:
    metadata:
      labels: {app.kubernetes.io/component: worker}
    spec:
      tolerations:
        - {key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}
      containers:
        - name: ringrift
          image: ringrift
          args:
            - --host=0.0.0.0
            - --peers=ringrift-0.ringrift-voters,ringrift-1.ringrift-voters,ringrift-2.ringrift-voters
            - --set=node.non_voter=true # the quorum must not depend on an emptyDir
            - --spot # other nodes copy its files at once, and it hands over its work on SIGTERM
            - --admin-token-file=/run/secrets/ringrift/admin-token
            - --set=node.cluster_token_file=/run/secrets/ringrift/cluster-token
          ports:
            - {name: http, containerPort: 8770}
            - {name: probes, containerPort: 8780}
          resources: # a node sizes its jobs by the limits, not by the requests
            requests: {cpu: "3", memory: 12Gi, ephemeral-storage: 30Gi}
            limits: {cpu: "4", memory: 12Gi, nvidia.com/gpu: 1}
          volumeMounts:
            - {name: shm, mountPath: /dev/shm}
      volumes:
        - name: data
          emptyDir: {}
        - name: shm # NCCL needs more than the default 64 MB in a pod with several GPUs
          emptyDir: {medium: Memory, sizeLimit: 1Gi}
