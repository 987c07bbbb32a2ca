# Three voters, GPU workers and `ringrift serve`. See docs/guide/service.md for the image and the Secret.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: ringrift
resources: [voters.yaml, workers.yaml, serve.yaml]
labels:
  - pairs: {app.kubernetes.io/name: ringrift}
    includeSelectors: true
patches:
  - path: pod-defaults.yaml
    target: {kind: StatefulSet|Deployment}
