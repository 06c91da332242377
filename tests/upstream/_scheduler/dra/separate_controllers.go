// Hands the work of the controllers of claims and device taints to kube-controller-manager.

package dra

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	resourceapi "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/kubernetes/test/external"
	"k8s.io/kubernetes/test/utils/client-go/ktesting"
	"k8s.io/utils/ptr"
)

func runClaimProgram(ctx context.Context) {
	external.RunController(ctx, "resourceclaim-controller")
}

func runEvictionProgram(ctx context.Context) error {
	external.RunController(ctx, "device-taint-eviction-controller")
	return nil
}

// claimsFromTemplates stands for the controller's counter of created claims. `adminAccess` is the value of its label.
func claimsFromTemplates(tCtx ktesting.TContext, adminAccess string) (count float64, err error) {
	claims, err := tCtx.Client().ResourceV1().ResourceClaims("").List(tCtx, metav1.ListOptions{})
	if err != nil {
		return 0, err
	}
	for _, claim := range claims.Items {
		isAdmin := slices.ContainsFunc(claim.Spec.Devices.Requests, func(request resourceapi.DeviceRequest) bool {
			return request.Exactly != nil && ptr.Deref(request.Exactly.AdminAccess, false)
		})
		if claim.Annotations[resourceapi.PodResourceClaimAnnotation] != "" && strconv.FormatBool(isAdmin) == adminAccess {
			count++
		}
	}
	return count, nil
}

// driverData returns a JSON text. In the case SortedDeviceStatus it has sorted keys and no spaces, as Kelson stores it.
func driverData(tCtx ktesting.TContext, text string) []byte {
	if !strings.HasSuffix(tCtx.Name(), "/SortedDeviceStatus") {
		return []byte(text)
	}
	var value any
	tCtx.ExpectNoError(json.Unmarshal([]byte(text), &value))
	sorted, err := json.Marshal(value)
	tCtx.ExpectNoError(err)
	return sorted
}
