namespace: shop-system
namePrefix: shop-
resources:
- ../crd
- ../manager
- webhook.yaml
# The syntax of kustomize 3.
patches:
- manager_webhook_patch.yaml
