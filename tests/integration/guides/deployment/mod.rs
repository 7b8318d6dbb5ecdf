//! Runs the guides for systemd and Kubernetes. Neither manager runs here: the tests start the
//! command lines of the unit and of the pod themselves. Addresses and absolute paths are replaced.

mod kubernetes;
mod machine;
mod systemd;
