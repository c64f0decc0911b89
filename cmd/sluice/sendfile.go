package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/internal/props/filepiece"
	"github.com/sluicemq/sluice/internal/text/units"
	"github.com/sluicemq/sluice/sidecar/web"
	"github.com/sluicemq/sluice/sockets"
)

// defaultHTTPInput is where a sidecar's HTTP input listens by default.
const defaultHTTPInput = "127.0.0.1:9801"

// sendFile uploads the file of --file, and prints the result.
func (o *sending) sendFile(cmd *cobra.Command, args []string) error {
	err := o.checkFileFlags(cmd, args)
	if err != nil {
		return err
	}
	file, err := openUpload(o.file)
	if err != nil {
		return usagef("--file: %w", err)
	}
	defer func() { _ = file.Close() }()
	input, err := o.httpInput(cmd)
	if err != nil {
		return err
	}
	err = file.hash(cmd.Context())
	if err != nil {
		return err
	}
	progress := func(int64, int64) {}
	bar := &progressBar{w: unescaped(cmd.ErrOrStderr()), began: time.Now()}
	if terminal(cmd.ErrOrStderr()) && !o.quiet {
		progress = bar.show
	}
	receipt, err := input.put(cmd.Context(), args[0], file, progress)
	bar.clear()
	if err != nil || o.quiet {
		return err
	}
	if *o.asJSON {
		return printJSONLine(cmd.OutOrStdout(), receipt)
	}
	outcome := "stored"
	if receipt.Repeated {
		outcome = "already waiting:"
	}
	return printLine(cmd.OutOrStdout(), "%s %s, %s, sha256 %s", outcome, printable(receipt.Name), units.Size(receipt.Size), receipt.SHA256)
}

func (o *sending) checkFileFlags(cmd *cobra.Command, args []string) error {
	for _, name := range []string{"group", "tag", "ordering-key", "key", "property"} {
		if cmd.Flags().Changed(name) {
			return usagef("--%s applies to messages, and not to --file", name)
		}
	}
	switch {
	case len(args) > 1:
		return usagef("give either MESSAGE or one --file")
	case cmd.Flags().Changed("namesrv"):
		return usagef("--file goes to a sidecar's HTTP input; name that with --http instead of -n")
	case strings.Contains(o.http, "://"):
		return usagef("--http: want host:port or unix:/path; for HTTPS, add --tls or --tls-ca")
	}
	return o.checkFlags(cmd)
}

// An upload is a regular file that is read twice: for its digest, and to send it.
type upload struct {
	*os.File
	opened os.FileInfo
	size   int64
	sha256 string
}

func openUpload(path string) (*upload, error) {
	info, err := os.Stat(path) // before Open, which waits at a named pipe
	switch {
	case err != nil:
		return nil, err
	case info.IsDir():
		return nil, fmt.Errorf("%s is a directory; send an archive of it, or each of its files", path)
	case !info.Mode().IsRegular():
		return nil, fmt.Errorf("%s is not a regular file; send a stream with curl -T -", path)
	}
	err = filepiece.CheckName(filepath.Base(path))
	if err != nil {
		return nil, err
	}
	file, err := os.Open(path)
	return &upload{File: file, opened: info}, err
}

// hash sets the size and the digest.
func (u *upload) hash(ctx context.Context) (err error) {
	defer context.AfterFunc(ctx, func() { _ = u.Close() })() // ends the copy
	digest := sha256.New()
	u.size, err = io.Copy(digest, u)
	u.sha256 = hex.EncodeToString(digest.Sum(nil))
	return cmp.Or(ctx.Err(), err, u.checkUnchanged())
}

func (u *upload) checkUnchanged() error {
	now, err := u.Stat()
	if err == nil && (now.Size() != u.opened.Size() || !now.ModTime().Equal(u.opened.ModTime())) {
		return fmt.Errorf("%s has changed while it was read; send it again when it is complete, or send a copy", u.Name())
	}
	return err
}

// copyTo writes the content until w fails. If the file changes, it returns an error before it writes the last byte.
func (u *upload) copyTo(w io.Writer, progress func(done, total int64)) error {
	buffer := make([]byte, 256<<10)
	for done := int64(0); done < u.size; {
		n, err := u.ReadAt(buffer[:min(int64(len(buffer)), u.size-done)], done)
		err = cmp.Or(u.checkUnchanged(), err)
		if err != nil {
			return err
		}
		_, err = w.Write(buffer[:n])
		if err != nil {
			break // the request has ended, and has the cause
		}
		done += int64(n)
		progress(done, u.size)
	}
	return nil
}

// An httpInput is the HTTP input of a sidecar.
type httpInput struct {
	address        string
	network        sockets.Network // it adds any TLS
	timeout        time.Duration   // of connecting
	user, password string
}

// httpInput returns the input of --http, or else that of the local sidecar. As for messages, a credential that was
// found on this host goes to another address only with -c.
func (o *sending) httpInput(cmd *cobra.Command) (httpInput, error) {
	var contact node.Contact
	var err error
	switch process := o.local.process; {
	case process.file() != "":
		contact, err = o.local.fromFile(cmd.Context())
	case o.http == "":
		contact, err = o.local.askProcess(cmd.Context())
		if contact.HTTP == "" && !contact.Sidecar && !process.named() && !process.namedByEnvironment() {
			contact, err = node.Contact{HTTP: defaultHTTPInput}, nil
		}
	}
	if err != nil {
		return httpInput{}, err
	}
	address := cmp.Or(o.http, contact.HTTP)
	if address == "" {
		return httpInput{}, errors.New("--file needs a sidecar's HTTP input, and the process has none; set sidecar.inputs.http.listen, or give --http")
	}
	network, err := o.tls.network()
	if err != nil {
		return httpInput{}, err
	}
	if network == nil {
		network = sockets.OrSystem(contact.HTTPTLS.Network(nil))
	}
	login, err := o.credentials(cmd, contact)
	return httpInput{address, network, o.timeout, login.AccessKey, login.SecretKey}, err
}

// put uploads a file. It calls progress on the caller's goroutine.
func (in httpInput) put(ctx context.Context, topic string, file *upload, progress func(done, total int64)) (receipt web.FileReceipt, err error) {
	host := in.address
	if strings.HasPrefix(host, sockets.UnixPrefix) {
		host = "localhost"
	}
	target := url.URL{Scheme: "http", Host: host, Path: "/v1/topics/" + topic + "/files/" + filepath.Base(file.Name()), RawQuery: "sha256=" + file.sha256}
	request, err := http.NewRequestWithContext(ctx, http.MethodPut, target.String(), http.NoBody)
	if err != nil {
		return receipt, usagef("--http: want host:port or unix:/path, have %q", in.address)
	}
	body, content := io.Pipe()
	if file.size > 0 {
		request.Body, request.ContentLength = body, file.size
		request.Header.Set("Expect", "100-continue") // a rejection then comes before the body
	}
	if in.user != "" {
		request.SetBasicAuth(in.user, in.password)
	}
	var calling sync.WaitGroup
	calling.Go(func() {
		defer func() { _ = body.Close() }()
		receipt, err = in.call(request)
	})
	readErr := file.copyTo(content, progress)
	content.CloseWithError(readErr)
	calling.Wait()
	return receipt, cmp.Or(readErr, err)
}

func (in httpInput) call(request *http.Request) (web.FileReceipt, error) {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, in.timeout)
		defer cancel()
		return in.network.Dial(ctx, in.address)
	}
	transport := &http.Transport{DialContext: dial, DisableKeepAlives: true, ExpectContinueTimeout: time.Minute}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return web.FileReceipt{}, fmt.Errorf("cannot upload to the sidecar's HTTP input at %s: %w", in.address, err)
	}
	defer func() { _ = response.Body.Close() }()
	var result struct {
		web.FileReceipt
		Error string `json:"error"`
	}
	err = json.NewDecoder(io.LimitReader(response.Body, 64<<10)).Decode(&result)
	switch {
	case response.StatusCode == http.StatusUnauthorized:
		err = errors.New("the sidecar needs a login; give --access-key and --secret-key-file")
	case result.Error != "":
		err = fmt.Errorf("cannot upload the file: %s", printable(result.Error))
	case err != nil || result.SHA256 != request.URL.Query().Get("sha256"):
		err = fmt.Errorf("%s responds with status %d and no receipt; check that it is a sidecar's HTTP input, and whether it needs --tls", in.address, response.StatusCode)
	}
	return result.FileReceipt, err
}
