# The controller for the Ingresses and Gateways of the class `kelson`.
apiVersion: v1
kind: ServiceAccount
metadata: {name: kelson-ingress, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: "kelson:ingress"}
rules:
- {apiGroups: [""], resources: [configmaps, namespaces, nodes, secrets, services], verbs: [get, list, watch]}
- {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
- {apiGroups: [networking.k8s.io], resources: [ingressclasses, ingresses], verbs: [get, list, watch]}
- {apiGroups: [networking.k8s.io], resources: [ingresses/status], verbs: [update]}
- apiGroups: [gateway.networking.k8s.io]
  resources: [backendtlspolicies, gatewayclasses, gateways, grpcroutes, httproutes, referencegrants, tlsroutes]
  verbs: [get, list, watch]
- apiGroups: [gateway.networking.k8s.io]
  resources:
  - backendtlspolicies/status
  - gatewayclasses/status
  - gateways/status
  - grpcroutes/status
  - httproutes/status
  - tlsroutes/status
  verbs: [update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: "kelson:ingress"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "kelson:ingress"}
subjects:
- {kind: ServiceAccount, name: kelson-ingress, namespace: kube-system}
---
apiVersion: v1
kind: Service
metadata:
  name: kelson-ingress
  namespace: kube-system
  labels: {k8s-app: kelson-ingress}
spec:
  type: LoadBalancer
  ipFamilyPolicy: PreferDualStack
  selector: {k8s-app: kelson-ingress}
  ports:
  - {name: web, port: 80, targetPort: web, protocol: TCP}
  - {name: websecure, port: 443, targetPort: websecure, protocol: TCP}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: kelson-ingress, namespace: kube-system}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector: {matchLabels: {k8s-app: kelson-ingress}}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: kelson-ingress
  namespace: kube-system
  labels: {k8s-app: kelson-ingress}
spec:
  replicas: 1
  selector: {matchLabels: {k8s-app: kelson-ingress}}
  template:
    metadata: {labels: {k8s-app: kelson-ingress}}
    spec:
      priorityClassName: system-cluster-critical
      serviceAccountName: kelson-ingress
      enableServiceLinks: false
      nodeSelector: {kelson.dev/containers: real}
      tolerations:
      - {key: CriticalAddonsOnly, operator: Exists}
      # Replicas share a node only if no other one is usable.
      topologySpreadConstraints:
      - topologyKey: kubernetes.io/hostname
        maxSkew: 1
        whenUnsatisfiable: DoNotSchedule
        nodeTaintsPolicy: Honor
        labelSelector: {matchLabels: {k8s-app: kelson-ingress}}
        matchLabelKeys: [pod-template-hash]
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
        # The port of a Gateway's listener must be one on which Traefik itself listens.
        sysctls:
        - {name: net.ipv4.ip_unprivileged_port_start, value: "0"}
      containers:
      - name: traefik
        image: docker.io/library/traefik:v3.7.1
        imagePullPolicy: IfNotPresent
        ports:
        - {name: web, containerPort: 80, protocol: TCP}
        - {name: websecure, containerPort: 443, protocol: TCP}
        resources:
          requests: {cpu: 100m, memory: 64Mi}
        livenessProbe:
          httpGet: {path: /ping, port: 8080}
          initialDelaySeconds: 60
          timeoutSeconds: 5
          failureThreshold: 5
        # Traefik answers the probe before it has read the routes.
        readinessProbe:
          httpGet: {path: /ping, port: 8080}
          initialDelaySeconds: 5
          periodSeconds: 5
          timeoutSeconds: 5
        # kube-proxy needs a moment to stop sending connections.
        lifecycle: {preStop: {sleep: {seconds: 5}}}
        securityContext:
          allowPrivilegeEscalation: false
          capabilities: {drop: [ALL]}
          readOnlyRootFilesystem: true
        # Variables are merged by name, so those of an administrator stay through updates. Arguments would not.
        # The list ends the file, because those for Gateway API are appended.
        env:
        - {name: TRAEFIK_GLOBAL_CHECKNEWVERSION, value: "false"}
        - {name: TRAEFIK_PING, value: "true"}
        - {name: TRAEFIK_ENTRYPOINTS_TRAEFIK_ADDRESS, value: ":8080"}
        - {name: TRAEFIK_ENTRYPOINTS_WEB_ADDRESS, value: ":80"}
        - {name: TRAEFIK_ENTRYPOINTS_WEBSECURE_ADDRESS, value: ":443"}
        - {name: TRAEFIK_ENTRYPOINTS_WEBSECURE_HTTP_TLS, value: "true"}
        - {name: TRAEFIK_PROVIDERS_KUBERNETESINGRESS_INGRESSCLASS, value: kelson}
        - {name: TRAEFIK_PROVIDERS_KUBERNETESINGRESS_ALLOWEMPTYSERVICES, value: "true"}
        - {name: TRAEFIK_PROVIDERS_KUBERNETESINGRESS_STRICTPREFIXMATCHING, value: "true"}
        - {name: TRAEFIK_PROVIDERS_KUBERNETESINGRESS_INGRESSENDPOINT_PUBLISHEDSERVICE, value: kube-system/kelson-ingress}
