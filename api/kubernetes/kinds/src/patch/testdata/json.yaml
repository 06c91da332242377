about: each operation
object: {a: 1, b: [1, 2], c: {"x/y": 1, "m~n": 2}}
patch:
- {op: test, path: /a, value: 1}
- {op: replace, path: /a, value: 2}
- {op: add, path: /b/1, value: 9}
- {op: add, path: /b/-, value: 3}
- {op: remove, path: /c/x~1y}
- {op: copy, from: /c/m~0n, path: /d}
- {op: move, from: /b/0, path: /e}
result: {a: 2, b: [9, 2, 3], c: {"m~n": 2}, d: 2, e: 1}
---
about: negative indices count from the end
object: {b: [1, 2, 3]}
patch: [{op: remove, path: /b/-1}]
result: {b: [1, 2]}
---
about: all or nothing
object: {a: 1}
patch: [{op: remove, path: /a}, {op: test, path: /a, value: 1}]
error: "422 testing value /a failed: test failed"
---
about: a missing parent
object: {a: 1}
patch: [{op: add, path: /x/y, value: 1}]
error: "422 add operation does not apply: doc is missing path: \"/x/y\": missing value"
---
about: a missing key
object: {a: 1}
patch: [{op: replace, path: /x, value: 1}]
result: {a: 1, x: 1}
---
about: a missing element
object: {a: [1]}
patch: [{op: replace, path: /a/1, value: 1}]
error: "422 replace operation does not apply: doc is missing key: /a/1: missing value"
---
about: nothing to remove
object: {a: 1}
patch: [{op: remove, path: /x}]
error: "422 error in remove for path: '/x': Unable to remove nonexistent key: x: missing value"
---
about: an index out of range
object: {a: [1]}
patch: [{op: replace, path: /a/3, value: 1}]
error: "422 replace operation does not apply: doc is missing key: /a/3: missing value"
---
about: an index past the end cannot be added
object: {a: [1]}
patch: [{op: add, path: /a/3, value: 1}]
error: "422 error in add for path: '/a/3': Unable to access invalid index: 3: invalid index referenced"
---
about: an unknown operation
object: {a: 1}
patch: [{op: mangle, path: /a}]
error: "422 Unexpected kind: mangle"
---
about: no list of operations
object: {a: 1}
patch: {op: add}
error: "400 json: cannot unmarshal object into Go value of type jsonpatch.Patch"
---
about: no path
object: {a: 1}
patch: [{op: replace, value: 1}]
error: "422 replace operation failed to decode path: operation missing path field: missing value"
---
about: a test of what is not there finds null
object: {a: 1}
patch: [{op: test, path: /b, value: null}, {op: test, path: /b, value: 1}]
error: "422 testing value /b failed: test failed"
