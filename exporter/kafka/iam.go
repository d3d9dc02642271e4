package kafka

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/aws"

	"github.com/weir-relay/weir/exporter/internal/awslogin"
)

// iamMemory is the least time between two searches for credentials. A lane opens several connections at once, and a
// search may ask STS.
const iamMemory = 10 * time.Second

// iamLogin logs in to Amazon MSK. It keeps the SDK's provider of credentials, which keeps its keys until they expire. Only
// after a failure are the SDK's files read again, so that new keys need no restart.
type iamLogin struct {
	sasl.Mechanism
	broker string // its host may name the region

	mu       sync.Mutex
	searched time.Time
	provider sdk.CredentialsProvider
	trusted  bool  // nothing has failed since the search
	err      error // why there are no credentials
}

func newIAMLogin(broker string) *iamLogin {
	l := &iamLogin{broker: broker}
	l.Mechanism = aws.ManagedStreamingIAM(l.current)
	return l
}

func (l *iamLogin) current(ctx context.Context) (aws.Auth, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), reachTime) // other connections use the result too
	defer cancel()
	search := !l.trusted && time.Since(l.searched) >= iamMemory
	if search {
		l.provider, l.err = l.search(ctx)
		l.trusted = true
	}
	var keys sdk.Credentials
	if l.err == nil {
		keys, l.err = awslogin.Retrieve(ctx, l.provider)
	}
	if search {
		l.searched = time.Now()
	}
	if l.err != nil {
		l.trusted = false
		return aws.Auth{}, fmt.Errorf("AWS's SDK finds no credentials: %v (%w)", l.err, kerr.SaslAuthenticationFailed)
	}
	return aws.Auth{AccessKey: keys.AccessKeyID, SecretKey: keys.SecretAccessKey, SessionToken: keys.SessionToken, UserAgent: "weir"}, nil
}

func (l *iamLogin) search(ctx context.Context) (sdk.CredentialsProvider, error) {
	host, _, err := net.SplitHostPort(strings.ToLower(l.broker))
	if err != nil {
		return nil, err
	}
	config, err := awslogin.Load(ctx, awslogin.Region(host))
	return config.Credentials, err
}

// distrustLogin makes a later login search for credentials again, since a broker has refused the lane.
func (c *cluster) distrustLogin() {
	if l, ok := c.login.(*iamLogin); ok {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.trusted = false
	}
}
