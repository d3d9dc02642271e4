// Package awslogin finds the credentials with which lanes log in to AWS: those that AWS's SDK finds.
package awslogin

import (
	"context"
	"errors"
	"regexp"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/smithy-go/logging"
)

// regions matches AWS's own hosts, also those for FIPS, IPv6 and VPC endpoints.
var regions = regexp.MustCompile(`(?:^|\.)([a-z]+(?:-[a-z]+)+-\d+)\.(?:(?:queue\.|vpce\.)?amazonaws\.(?:com|com\.cn|eu)|api\.aws)$`)

// Region returns the region that a host in lower case names, or "".
func Region(host string) string {
	if parts := regions.FindStringSubmatch(host); parts != nil {
		return parts[1]
	}
	return ""
}

// Load reads the SDK's configuration. If region is "", the SDK looks for one.
func Load(ctx context.Context, region string) (aws.Config, error) {
	return config.LoadDefaultConfig(ctx, config.WithRegion(region), config.WithLogger(logging.Nop{}))
}

// Retrieve returns a provider's credentials, or an error that is safe to show.
func Retrieve(ctx context.Context, from aws.CredentialsProvider) (aws.Credentials, error) {
	found, err := from.Retrieve(ctx)
	if errors.As(err, new(*processcreds.ProviderError)) {
		err = errors.New("the profile's credential_process has failed: run it to see why") // the error may quote the keys
	}
	return found, err
}
