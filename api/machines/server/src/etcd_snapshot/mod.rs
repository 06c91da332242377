//! A cluster from a snapshot of kube-apiserver's etcd, and such a snapshot from a cluster.
//!
//! | module | content |
//! |---|---|
//! | `import`, `export`, `options` | the two commands |
//! | `layout`, `encryption` | what the keys of a snapshot stand for; the encryption of its values |
//! | `survey` | reads each object, and finds those that a server would not serve |
//! | `facts`, `kubeadm` | what the objects say about their cluster |
//! | `settings`, `pki` | version, ranges and keys of the new cluster, checked against these facts |

mod encryption;
pub mod export;
mod facts;
pub mod import;
mod kubeadm;
mod layout;
pub mod options;
mod pki;
mod settings;
mod survey;
