package ingest

import (
	_ "embed"

	"go.yaml.in/yaml/v3"
)

// DescriptionPath is where a server shows the OpenAPI description of its requests, without a token.
const DescriptionPath = "/v1/openapi.json"

//go:embed openapi.yaml
var openAPI []byte

func description() (document any, err error) {
	err = yaml.Unmarshal(openAPI, &document)
	return document, err
}
