resources: [definitions.yaml]
