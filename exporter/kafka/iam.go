package kafka

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/sasl/aws"

	"github.com/weir-relay/weir/exporter/internal/awslogin"
)

// iamMemory is how long logins share one search for credentials. A lane opens several connections at once, and a search
// may ask STS. After it, the SDK's files are read again, so new keys need no restart.
const iamMemory = 10 * time.Second

// iamKeys finds the credentials for Amazon MSK.
type iamKeys struct {
	broker string // its host may name the region

	mu       sync.Mutex
	searched time.Time
	found    aws.Auth
	err      error
}

func (k *iamKeys) current(ctx context.Context) (aws.Auth, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if time.Since(k.searched) >= iamMemory {
		k.found, k.err = k.search(context.WithoutCancel(ctx)) // other connections use the result too
		k.searched = time.Now()
	}
	if k.err != nil {
		return aws.Auth{}, fmt.Errorf("AWS's SDK finds no credentials: %v (%w)", k.err, kerr.SaslAuthenticationFailed)
	}
	return k.found, nil
}

func (k *iamKeys) search(ctx context.Context) (aws.Auth, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTime)
	defer cancel()
	host, _, err := net.SplitHostPort(strings.ToLower(k.broker))
	if err != nil {
		return aws.Auth{}, err
	}
	config, err := awslogin.Load(ctx, awslogin.Region(host))
	if err != nil {
		return aws.Auth{}, err
	}
	keys, err := awslogin.Retrieve(ctx, config.Credentials)
	return aws.Auth{AccessKey: keys.AccessKeyID, SecretKey: keys.SecretAccessKey, SessionToken: keys.SessionToken, UserAgent: "weir"}, err
}
