// etcd's client tests are copied next to this file. etcd defines these predicates in a test file that is not copied.
package integration

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func isCanceled(err error) bool {
	return err == context.Canceled || status.Code(err) == codes.Canceled
}

func isClientTimeout(err error) bool {
	return err == context.DeadlineExceeded || status.Code(err) == codes.DeadlineExceeded
}

func isUnavailable(err error) bool { return status.Code(err) == codes.Unavailable }
