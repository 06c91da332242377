package main

import (
	"context"
	"crypto/rand"
	"errors"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// ensureKey creates the key with which the server encrypts its data. It must never change.
func (r *SiteReconciler) ensureKey(ctx context.Context, site *Site) error {
	secret := &corev1.Secret{ObjectMeta: childMeta(site, "-key")}
	err := r.ensureSecret(ctx, site, secret)
	if bug == trustedCache && apierrors.IsAlreadyExists(err) {
		return errors.Join(err, r.Delete(ctx, secret))
	}
	return err
}

// ensureToken creates the token for uploads, and names it in the status.
func (r *SiteReconciler) ensureToken(ctx context.Context, site *Site) error {
	secret := &corev1.Secret{ObjectMeta: childMeta(site, "-token")}
	if bug == generatedName {
		secret.GenerateName = secret.Name + "-"
		secret.Name = site.Status.TokenSecret
	}
	if err := r.ensureSecret(ctx, site, secret); err != nil {
		return err
	}
	site.Status.TokenSecret = secret.Name
	return nil
}

// ensureSecret creates a Secret with a random value, unless it exists.
func (r *SiteReconciler) ensureSecret(ctx context.Context, site *Site, secret *corev1.Secret) error {
	if err := r.Get(ctx, client.ObjectKeyFromObject(secret), secret); !apierrors.IsNotFound(err) {
		return err
	}
	secret.StringData = map[string]string{"SECRET": rand.Text()}
	if err := ctrl.SetControllerReference(site, secret, r.Scheme()); err != nil {
		return err
	}
	return r.Create(ctx, secret)
}
