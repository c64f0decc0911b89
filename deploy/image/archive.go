package main

import (
	"bytes"
	"compress/gzip"
	_ "crypto/sha256" // for digest
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"
)

// containerdName is the annotation from which containerd, Docker and Podman take the name of an imported image.
const containerdName = "io.containerd.image.name"

var schema = specs.Versioned{SchemaVersion: 2}

// A dockerImage is an entry of manifest.json, which Docker's classic image store reads instead of index.json.
// That store has no multi-platform images, so each architecture gets its own tag.
type dockerImage struct {
	Config   string
	RepoTags []string
	Layers   []string
}

// A layout collects the files of an OCI image layout.
type layout struct {
	files []file
	err   error
}

// archiveFiles returns an OCI image layout with one multi-platform image.
func archiveFiles(r release, binaries []binary) ([]file, error) {
	tag := strings.ReplaceAll(r.version, "+", "_") // a version may have build metadata
	name, err := reference.ParseNormalizedNamed("sluice:" + tag)
	if err != nil {
		return nil, fmt.Errorf("cannot use the version %q as a tag: %w", r.version, err)
	}
	l := &layout{files: []file{{name: "blobs/", mode: 0o755}, {name: "blobs/sha256/", mode: 0o755}}}
	platforms := v1.Index{Versioned: schema, MediaType: v1.MediaTypeImageIndex}
	var forDocker []dockerImage
	for _, b := range binaries {
		manifest, descriptor := l.addImage(r, b)
		platforms.Manifests = append(platforms.Manifests, descriptor)
		forDocker = append(forDocker, dockerImage{
			Config: blobPath(manifest.Config), RepoTags: []string{"sluice:" + tag + "-" + b.arch}, Layers: []string{blobPath(manifest.Layers[0])},
		})
	}
	image := l.addBlob(v1.MediaTypeImageIndex, encode(l, platforms))
	image.Annotations = map[string]string{v1.AnnotationRefName: tag, containerdName: name.String()}
	l.addFile(v1.ImageIndexFile, encode(l, v1.Index{Versioned: schema, MediaType: v1.MediaTypeImageIndex, Manifests: []v1.Descriptor{image}}))
	l.addFile("manifest.json", encode(l, forDocker))
	l.addFile(v1.ImageLayoutFile, encode(l, v1.ImageLayout{Version: v1.ImageLayoutVersion}))
	return l.files, l.err
}

// addImage adds the layer, configuration and manifest of one architecture.
func (l *layout) addImage(r release, b binary) (v1.Manifest, v1.Descriptor) {
	var layer bytes.Buffer
	zipper, diffID := gzip.NewWriter(&layer), digest.SHA256.Digester()
	l.err = errors.Join(l.err, writeTar(io.MultiWriter(zipper, diffID.Hash()), rootFiles(b.content), r.created), zipper.Close())

	platform := v1.Platform{OS: "linux", Architecture: b.arch}
	if b.arch == "arm" {
		platform.Variant = "v7"
	}
	config := v1.Image{
		Created: &r.created, Platform: platform, Config: runtimeConfig(r),
		RootFS:  v1.RootFS{Type: "layers", DiffIDs: []digest.Digest{diffID.Digest()}},
		History: []v1.History{{Created: &r.created, CreatedBy: "make image"}},
	}
	manifest := v1.Manifest{
		Versioned: schema, MediaType: v1.MediaTypeImageManifest,
		Config: l.addBlob(v1.MediaTypeImageConfig, encode(l, config)),
		Layers: []v1.Descriptor{l.addBlob(v1.MediaTypeImageLayerGzip, layer.Bytes())},
	}
	descriptor := l.addBlob(v1.MediaTypeImageManifest, encode(l, manifest))
	descriptor.Platform = &platform
	return manifest, descriptor
}

func (l *layout) addBlob(mediaType string, content []byte) v1.Descriptor {
	descriptor := v1.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(content), Size: int64(len(content))}
	l.addFile(blobPath(descriptor), content)
	return descriptor
}

func (l *layout) addFile(name string, content []byte) {
	l.files = append(l.files, file{name: name, mode: 0o644, content: content})
}

// encode returns a document as JSON, and records an error in the layout.
func encode[T v1.Index | v1.Manifest | v1.Image | v1.ImageLayout | []dockerImage](l *layout, document T) []byte {
	text, err := json.Marshal(document)
	l.err = errors.Join(l.err, err)
	return text
}

func blobPath(d v1.Descriptor) string {
	return path.Join(v1.ImageBlobsDir, d.Digest.Algorithm().String(), d.Digest.Encoded())
}
