apiVersion: example.com/v1
kind: Shop
metadata: {name: sample}
spec: {disk: 5Gi, city: Oslo, floor: 1}
