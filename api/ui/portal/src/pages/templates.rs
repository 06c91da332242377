//! Manifests that a new object begins with.

use crate::resource::Resource;

/// Resources that the editor offers, each with what follows the name in its manifest.
pub const TEMPLATES: &[(&str, &str)] = &[
    (
        "apps/v1/deployments",
        "spec:
  replicas: 2
  selector:
    matchLabels:
      app: example
  template:
    metadata:
      labels:
        app: example
    spec:
      containers:
      - name: app
        image: nginx
        resources:
          requests:
            cpu: 100m
            memory: 128Mi
",
    ),
    ("core/v1/services", "spec:\n  selector:\n    app: example\n  ports:\n  - port: 80\n"),
    ("core/v1/configmaps", "data:\n  key: value\n"),
    ("core/v1/secrets", "stringData:\n  key: value\n"),
    ("core/v1/pods", "spec:\n  containers:\n  - name: app\n    image: nginx\n"),
    (
        "batch/v1/jobs",
        "spec:
  template:
    spec:
      restartPolicy: Never
      containers:
      - name: work
        image: busybox
        command: [echo, done]
",
    ),
    (
        "core/v1/persistentvolumeclaims",
        "spec:\n  accessModes: [ReadWriteOnce]\n  resources:\n    requests:\n      storage: 1Gi\n",
    ),
];

/// The first manifest of a resource. One without a template gets its kind and a name.
pub fn of(resource: &Resource) -> String {
    let Resource { group, version, kind, .. } = resource;
    let slash = if group.is_empty() { "" } else { "/" };
    let rest = TEMPLATES.iter().find(|(id, _)| *id == resource.id()).map_or("", |(_, rest)| rest);
    format!("apiVersion: {group}{slash}{version}\nkind: {kind}\nmetadata:\n  name: example\n{rest}")
}
