// Command image builds Sluice's container image from finished binaries. It needs no daemon, registry or
// privileges, and the same arguments always give the same bytes. It is a module of its own, so that the product
// does not depend on its libraries.
//
//	image -version 1.2.3 amd64=bin/sluice-linux-amd64 arm64=bin/sluice-linux-arm64 > image.tar
//	image -rootfs bin/sluice | tar -xp -C rootfs
package main

import (
	"bufio"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"time"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
}

func run() error {
	version := flag.String("version", "", "version of the binaries, and tag of the image")
	revision := flag.String("revision", "", "commit of the binaries")
	epoch := flag.Int64("epoch", 0, "time of the image and its files, in Unix `seconds`")
	rootfs := flag.String("rootfs", "", "write only the file system for this `binary`, as a tar")
	flag.Parse()

	out := bufio.NewWriter(os.Stdout)
	r := release{version: *version, revision: *revision, created: time.Unix(*epoch, 0).UTC()}
	if *rootfs != "" {
		binary, err := os.ReadFile(*rootfs)
		if err != nil {
			return err
		}
		return errors.Join(writeTar(out, rootFiles(binary), r.created), out.Flush())
	}
	binaries, err := readBinaries(flag.Args())
	if err != nil {
		return err
	}
	files, err := archiveFiles(r, binaries)
	if err != nil {
		return err
	}
	return errors.Join(writeTar(out, files, r.created), out.Flush())
}

// A binary is the sluice program for one architecture.
type binary struct {
	arch    string
	content []byte
}

func readBinaries(args []string) (binaries []binary, _ error) {
	if len(args) == 0 {
		return nil, errors.New("no binaries; name each as ARCH=FILE")
	}
	for _, arg := range args {
		arch, path, _ := strings.Cut(arg, "=")
		if arch != "amd64" && arch != "arm64" && arch != "arm" {
			return nil, fmt.Errorf("%q is not amd64=FILE, arm64=FILE or arm=FILE", arg)
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		binaries = append(binaries, binary{arch, content})
	}
	return binaries, nil
}
