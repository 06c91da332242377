package main

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// Site is a web server with its credentials and a route from the shared gateway. install.yaml has its schema.
type Site struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec   SiteSpec   `json:"spec"`
	Status SiteStatus `json:"status,omitzero"`
}

type SiteSpec struct {
	Image string `json:"image"`
	// Host is the name of the route.
	Host string `json:"host"`
}

type SiteStatus struct {
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
	// Ready means that the rollout of the observed generation is complete.
	Ready bool `json:"ready,omitempty"`
	// TokenSecret names the Secret with the token for uploads.
	TokenSecret string `json:"tokenSecret,omitempty"`
	// Error describes a failure while it lasts.
	Error string `json:"error,omitempty"`
	// Recoveries is counted only with the bug stickyError.
	Recoveries int64 `json:"recoveries,omitempty"`
}

type SiteList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`

	Items []Site `json:"items"`
}

func (site *Site) DeepCopy() *Site {
	copied := *site
	site.ObjectMeta.DeepCopyInto(&copied.ObjectMeta)
	return &copied
}

func (site *Site) DeepCopyObject() runtime.Object {
	return site.DeepCopy()
}

func (list *SiteList) DeepCopyObject() runtime.Object {
	copied := &SiteList{TypeMeta: list.TypeMeta, ListMeta: *list.ListMeta.DeepCopy()}
	for _, site := range list.Items {
		copied.Items = append(copied.Items, *site.DeepCopy())
	}
	return copied
}

func addToScheme(scheme *runtime.Scheme) error {
	version := schema.GroupVersion{Group: "example.com", Version: "v1"}
	scheme.AddKnownTypes(version, &Site{}, &SiteList{})
	metav1.AddToGroupVersion(scheme, version)
	return nil
}
