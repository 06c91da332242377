apiVersion: example.com/v1
kind: Blog
metadata: {name: news}
spec: {}
