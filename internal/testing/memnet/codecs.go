package memnet

import "github.com/sluicemq/sluice/protocol/cargo"

// The shared zstd encoder and decoder create channels on first use. Those must not belong to the synctest
// bubble of whichever test happens to forward first, so every test binary that uses memnet creates them here.
func init() {
	packed, err := cargo.Compress(nil, cargo.Zstd, []byte("x"))
	if err == nil {
		_, err = cargo.Decompress(nil, cargo.Zstd, packed, 1)
	}
	if err != nil {
		panic(err)
	}
}
