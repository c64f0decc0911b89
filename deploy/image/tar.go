package main

import (
	"archive/tar"
	"io"
	"strings"
	"time"
)

// A file is one entry of a tar. A name that ends in a slash is a directory.
type file struct {
	name    string
	mode    int64
	owner   int // user and group
	content []byte
}

func writeTar(out io.Writer, files []file, modified time.Time) error {
	w := tar.NewWriter(out)
	for _, f := range files {
		header := &tar.Header{Name: f.name, Mode: f.mode, Uid: f.owner, Gid: f.owner, Size: int64(len(f.content)), ModTime: modified}
		if strings.HasSuffix(f.name, "/") {
			header.Typeflag = tar.TypeDir
		}
		if err := w.WriteHeader(header); err != nil {
			return err
		}
		if _, err := w.Write(f.content); err != nil {
			return err
		}
	}
	return w.Close()
}
