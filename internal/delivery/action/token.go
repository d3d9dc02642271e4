package action

import (
	"bytes"
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/base32"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// TokenOfJSON returns the token of a stored preview. Spaces and the order of keys don't count: the database changes
// them.
func TokenOfJSON(text []byte) (string, error) {
	var value any
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&value); err != nil {
		return "", err
	}
	text, err := json.Marshal(value)
	return digest(string(text)), err
}

// ErrChanged is in the errors of Changed.
var ErrChanged = errors.New("something has changed since this preview, so nothing was done")

// Changed returns the error for a token whose preview is out of date.
func Changed(token string) error {
	return fmt.Errorf("--token %s: %w: run the command again without --yes and --token", token, ErrChanged)
}

var form = regexp.MustCompile(`^[0-9A-Za-z]{4}-[0-9A-Za-z]{4}$`)

// IsToken reports whether s has the form of a token without a time. No id or identifier has it.
func IsToken(s string) bool { return form.MatchString(s) }

// digest returns 40 bits in letters that a person can read out to another. Since they are few, the digest is a slow
// one. It must not change: weir.previews and weir.acts keep tokens.
func digest(text string) string {
	key, err := pbkdf2.Key(sha256.New, text, []byte("the token of a preview"), 4096, sha256.Size)
	if err != nil {
		panic(err) // only the constant arguments can be refused
	}
	letters := strings.NewReplacer("I", "8", "O", "9").Replace(base32.StdEncoding.EncodeToString(key))
	return letters[:4] + "-" + letters[4:8]
}
