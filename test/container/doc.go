// Package container tests the image of `make image`, the Dockerfile and the manifests of deploy/kubernetes.
// Run it with `make container`.
//
// It needs no container runtime. skopeo and umoci unpack the image, and each container is a chroot in its own
// network namespace, without /proc and /dev. The tests play the kubelet's part.
package container
