package main

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"regexp"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/gateway"
)

const (
	packagedConfig = serviceConfigDir + "/" + defaultConfigFile
	// packagedSum is the SHA-256 of that file as the package installs it.
	packagedSum = "8d0d74fe5f20fb17f2f51b97db76141d6bf2ec135fd2571c0179fe601d55ae0a"
)

// exampleUpstream matches the line of the package's file that stands for the upstream's address.
var exampleUpstream = regexp.MustCompile(`(?m)^( {6})namesrv: \[127\.0\.0\.1:9876\]`)

var (
	upstreamsKey = regexp.MustCompile(`(\r?\n) {2}upstreams:`)
	remoteKey    = regexp.MustCompile(`(?m)^( {2}|sidecar\.)["']?remote["']? *:`)
	commandsKey  = regexp.MustCompile(`(?m)^( {2}|sidecar\.)["']?commands["']? *:`)
)

// withGateways returns a configuration with the token's gateways in place of the package's example address, or nil if it does not
// have exactly one. It adds sidecar.remote and sidecar.commands unless the owner has set them. All other text stays as it is.
func withGateways(text []byte, token *enroll.Token) []byte {
	found := exampleUpstream.FindAllSubmatchIndex(text, -1)
	if len(found) != 1 {
		return nil
	}
	text = fmt.Appendf(nil, "%surl: %s%s", text[:found[0][3]], yamlText(gateway.EnrolledURLs(token.Addresses)), text[found[0][1]:])
	if !remoteKey.Match(text) {
		text = upstreamsKey.ReplaceAll(text, []byte("${1}  remote: manage # what the core may do: off, read or manage${0}"))
	}
	if !commandsKey.Match(text) {
		text = upstreamsKey.ReplaceAll(text, []byte("${1}"+commandsLine(token)+"${0}"))
	}
	return text
}

// isUnusedPackagedConfig reports whether a file is the package's, unchanged, and no sidecar has a store in data.
func isUnusedPackagedConfig(file, data string) bool {
	text, _ := configs.Loader{File: file}.Read() // an unreadable file has another sum
	return fmt.Sprintf("%x", sha256.Sum256(text)) == packagedSum && !exists(filepath.Join(data, configs.RoleSidecar))
}

// preferPackagedConfig sets -c to the package's file if root names no place, and the working directory has no file.
func preferPackagedConfig(cmd *cobra.Command, environ []string) {
	named := namesFile(cmd, environ) || cmd.Flags().Changed("data")
	if !named && os.Geteuid() == 0 && !exists(defaultConfigFile) && exists(packagedConfig) {
		_ = cmd.Flags().Set("config", packagedConfig) // it takes any text
	}
}
