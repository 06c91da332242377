# Gives a container with a fraction of a GPU the variables that name its devices and its part of them.
# The scheduler writes the annotations when it binds the pod.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata:
  name: kelson-gpu-sharing
spec:
  failurePolicy: Fail
  reinvocationPolicy: Never
  matchConstraints:
    resourceRules:
    - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
  matchConditions:
  - name: shares-a-gpu
    expression: >-
      has(object.spec.schedulerName) && object.spec.schedulerName == 'kai-scheduler' &&
      has(object.metadata.annotations) &&
      ('gpu-fraction' in object.metadata.annotations || 'gpu-memory' in object.metadata.annotations)
  variables:
  - name: container
    expression: >-
      'gpu-fraction-container-name' in object.metadata.annotations
      ? object.metadata.annotations['gpu-fraction-container-name'] : object.spec.containers[0].name
  - name: lists
    expression: >-
      {'containers': dyn(object.spec.containers),
      'initContainers': dyn(has(object.spec.initContainers) ? object.spec.initContainers : [])}
  - name: list
    expression: >-
      variables.lists['initContainers'].exists(one, one.name == variables.container) ? 'initContainers' : 'containers'
  - name: index
    expression: variables.lists[variables.list].map(one, one.name).indexOf(variables.container)
  - name: path
    expression: "'/spec/' + variables.list + '/' + string(variables.index) + '/env'"
  - name: env
    expression: >-
      [['GPU_PORTION', 'gpu-portion'], ['NVIDIA_VISIBLE_DEVICES', 'visible-devices']].map(pair,
      {'name': dyn(pair[0]),
      'valueFrom': dyn({'fieldRef': {'fieldPath': "metadata.annotations['kelson.dev/" + pair[1] + "']"}})})
  - name: runtime
    expression: >-
      'nvidia'
  mutations:
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        variables.index < 0 ? [] :
        has(variables.lists[variables.list][variables.index].env)
        ? variables.env.map(one, JSONPatch{op: 'add', path: variables.path + '/-', value: one})
        : [JSONPatch{op: 'add', path: variables.path, value: variables.env}]
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        variables.runtime == '' || has(object.spec.runtimeClassName) ? [] :
        [JSONPatch{op: 'add', path: '/spec/runtimeClassName', value: variables.runtime}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata:
  name: kelson-gpu-sharing
spec:
  policyName: kelson-gpu-sharing
