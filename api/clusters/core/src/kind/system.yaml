# The objects of a new cluster of kind that do not depend on its settings. They have kubeadm's names, because scripts
# patch them.
- apiVersion: v1
  kind: ServiceAccount
  metadata: {name: coredns, namespace: kube-system}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: ClusterRole
  metadata: {name: "system:coredns"}
  rules:
  - {apiGroups: [""], resources: [endpoints, services, pods, namespaces], verbs: [list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: ClusterRoleBinding
  metadata: {name: "system:coredns"}
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "system:coredns"}
  subjects: [{kind: ServiceAccount, name: coredns, namespace: kube-system}]
# Scripts edit this text with sed, so its lines and their indentation are kubeadm's.
- apiVersion: v1
  kind: ConfigMap
  metadata: {name: coredns, namespace: kube-system}
  data:
    Corefile: |
      .:53 {
          errors
          health {
             lameduck 5s
          }
          ready
          kubernetes cluster.local in-addr.arpa ip6.arpa {
             pods insecure
             fallthrough in-addr.arpa ip6.arpa
             ttl 30
          }
          prometheus :9153
          forward . /etc/resolv.conf {
             max_concurrent 1000
          }
          cache 30 {
             disable success cluster.local
             disable denial cluster.local
          }
          loop
          reload
          loadbalance
      }
- apiVersion: v1
  kind: Service
  metadata:
    name: kube-dns
    namespace: kube-system
    labels: {k8s-app: kube-dns, kubernetes.io/cluster-service: "true", kubernetes.io/name: CoreDNS}
    annotations: {prometheus.io/port: "9153", prometheus.io/scrape: "true"}
  spec:
    selector: {k8s-app: kube-dns}
    ports:
    - {name: dns, port: 53, protocol: UDP}
    - {name: dns-tcp, port: 53, protocol: TCP}
    - {name: metrics, port: 9153, protocol: TCP}
- apiVersion: apps/v1
  kind: Deployment
  metadata:
    name: coredns
    namespace: kube-system
    labels: {k8s-app: kube-dns}
  spec:
    replicas: 2
    strategy: {rollingUpdate: {maxUnavailable: 1}}
    selector: {matchLabels: {k8s-app: kube-dns}}
    template:
      metadata: {labels: {k8s-app: kube-dns}}
      spec:
        priorityClassName: system-cluster-critical
        serviceAccountName: coredns
        dnsPolicy: Default
        nodeSelector: {kubernetes.io/os: linux}
        tolerations:
        - {key: CriticalAddonsOnly, operator: Exists}
        - {key: node-role.kubernetes.io/control-plane, effect: NoSchedule}
        affinity:
          podAntiAffinity:
            preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: {matchLabels: {k8s-app: kube-dns}}
        containers:
        - name: coredns
          # Nodes pack an image of this name from the program coredns.
          image: registry.k8s.io/coredns/coredns:v1.14.2
          args: [-conf, /etc/coredns/Corefile]
          ports:
          - {name: dns, containerPort: 53, protocol: UDP}
          - {name: dns-tcp, containerPort: 53, protocol: TCP}
          - {name: metrics, containerPort: 9153}
          - {name: liveness-probe, containerPort: 8080}
          - {name: readiness-probe, containerPort: 8181}
          resources:
            requests: {cpu: 100m, memory: 70Mi}
            limits: {memory: 170Mi}
          livenessProbe:
            httpGet: {path: /health, port: liveness-probe}
            initialDelaySeconds: 60
            timeoutSeconds: 5
            failureThreshold: 5
          readinessProbe:
            httpGet: {path: /ready, port: readiness-probe}
            periodSeconds: 2
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {add: [NET_BIND_SERVICE], drop: [ALL]}
          volumeMounts: [{name: config-volume, mountPath: /etc/coredns, readOnly: true}]
        volumes:
        - name: config-volume
          configMap: {name: coredns, items: [{key: Corefile, path: Corefile}]}
# cluster-info has only the address and the CA's certificate. Clients read it before they have credentials.
- apiVersion: rbac.authorization.k8s.io/v1
  kind: Role
  metadata: {name: "kubeadm:bootstrap-signer-clusterinfo", namespace: kube-public}
  rules: [{apiGroups: [""], resources: [configmaps], resourceNames: [cluster-info], verbs: [get]}]
- apiVersion: rbac.authorization.k8s.io/v1
  kind: RoleBinding
  metadata: {name: "kubeadm:bootstrap-signer-clusterinfo", namespace: kube-public}
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "kubeadm:bootstrap-signer-clusterinfo"}
  subjects: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: "system:anonymous"}]
# Nodes enforce NetworkPolicies with the account of kube-proxy.
- apiVersion: rbac.authorization.k8s.io/v1
  kind: ClusterRole
  metadata: {name: "kelson:network-policy"}
  rules:
  - {apiGroups: [""], resources: [namespaces, pods], verbs: [list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [list, watch]}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: ClusterRoleBinding
  metadata: {name: "kelson:network-policy"}
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "kelson:network-policy"}
  subjects: [{kind: ServiceAccount, name: kube-proxy, namespace: kube-system}]
