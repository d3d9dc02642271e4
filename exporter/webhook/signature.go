package webhook

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter/internal/valid"
)

// keys are the signing keys: one, or during a rotation the old and the new one.
type keys [][]byte

const secretPrefix = "whsec_"

// parseKeys reads secrets, each on a line. Its errors don't quote them.
func parseKeys(text string) (keys, error) {
	var all keys
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line == "" {
			continue
		}
		encoded, ok := strings.CutPrefix(line, secretPrefix)
		key, err := base64.StdEncoding.DecodeString(encoded)
		if !ok || err != nil || len(key) < 24 || len(key) > 64 {
			return nil, fmt.Errorf("line %d is not a signing secret: write whsec_ and 24 to 64 random bytes in Base64. "+
				"To make one, run: echo whsec_$(openssl rand -base64 32)", len(all)+1)
		}
		all = append(all, key)
	}
	return all, nil
}

// sign returns the header webhook-signature: a signature by each key.
func (k keys) sign(id string, at time.Time, body []byte) string {
	signatures := make([]string, len(k))
	for i, key := range k {
		mac := hmac.New(sha256.New, key)
		fmt.Fprintf(mac, "%s.%d.", id, at.Unix())
		mac.Write(body)
		signatures[i] = "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
	}
	return strings.Join(signatures, " ")
}

func checkToken(text string) error {
	if !valid.Visible(text) {
		return errors.New("is not a token: use visible ASCII characters without spaces")
	}
	return nil
}
