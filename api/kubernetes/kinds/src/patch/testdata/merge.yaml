about: maps merge, null deletes, lists replace
object: {a: 1, b: {c: [1, 2], d: 2}, e: {f: 1}}
patch: {a: null, b: {c: [3], g: {h: null, i: 1}}, e: 1}
result: {b: {c: [3], d: 2, g: {i: 1}}, e: 1}
---
about: a patch is an object
object: {a: 1}
patch: 3
error: 400 Invalid JSON Patch
