// Package tokens makes and checks the tokens that confirm previews. A token, such as 7F3K-9QXM, is a digest of an action
// and of what its preview showed. It is no secret, and gives no rights.
//
// To check a token, the caller gets what was shown once more: from the database's current state, or from a stored preview.
package tokens

import (
	"bytes"
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/base32"
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Of returns the token of an action on what a preview shows. Unexported fields count. shown must contain no pointers,
// since their addresses would count too.
func Of(action string, shown ...any) string {
	return digest(fmt.Sprintf("%q %+v", action, shown))
}

// OfJSON returns the token of a stored preview. Spaces and the order of keys don't count: the database changes them.
func OfJSON(text []byte) (string, error) {
	var value any
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&value); err != nil {
		return "", err
	}
	text, err := json.Marshal(value)
	return digest(string(text)), err
}

// At is Of for a preview that depends on its time. The token begins with that time.
func At(at time.Time, action string, shown ...any) string {
	return strconv.FormatInt(at.UnixMicro(), 36) + "-" + Of(action, at.UnixMicro(), shown)
}

// Time returns the time in a token of At.
func Time(token string) (time.Time, error) {
	text, rest, _ := strings.Cut(token, "-")
	at, err := strconv.ParseInt(text, 36, 64)
	if err != nil || rest == "" {
		return time.Time{}, fmt.Errorf("--token %q: must be a token that the preview has printed", token)
	}
	return time.UnixMicro(at), nil
}

// Confirms reports whether given is the token of what would be done now. An empty one asks for a preview, and any other
// is an error.
func Confirms(given, now string) (bool, error) {
	if given != "" && !strings.EqualFold(given, now) {
		return false, Changed(given)
	}
	return given != "", nil
}

// Changed returns the error for a token whose preview is out of date.
func Changed(token string) error {
	return fmt.Errorf("--token %s: something has changed since this preview, so nothing was done: run it again without --yes and --token", token)
}

var form = regexp.MustCompile(`^[0-9A-Za-z]{4}-[0-9A-Za-z]{4}$`)

// Is reports whether s has the form of a token without a time. No id or identifier has it.
func Is(s string) bool { return form.MatchString(s) }

// digest returns 40 bits in letters that a person can read out to another. Since they are few, the digest is a slow one.
// It must not change: weir.previews and weir.acts keep tokens.
func digest(text string) string {
	key, err := pbkdf2.Key(sha256.New, text, []byte("the token of a preview"), 4096, sha256.Size)
	if err != nil {
		panic(err) // only the constant arguments can be refused
	}
	letters := strings.NewReplacer("I", "8", "O", "9").Replace(base32.StdEncoding.EncodeToString(key))
	return letters[:4] + "-" + letters[4:8]
}
