/* Fetches OAuth 2.0 access tokens for Azure and Google Cloud. Sources: RFC 6749, section 5.1; RFC
 * 7523; Microsoft Entra, "Client credentials flow" and "Use managed identities on a virtual machine
 * to acquire an access token"; Google, "Using OAuth 2.0 for server to server applications" and
 * "Authenticate workloads using service accounts". */
#include "bucket_private.h"

#include "tide/base/base64.h"
#include "tide/base/clock.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/user_text.h"
#include "tide/http/oauth2.h"

#include <jansson.h>
#include <limits.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <stdio.h>
#include <unistd.h>

#define AZURE_RESOURCE "https%3A%2F%2Fstorage.azure.com%2F"
#define AZURE_ASSERTION                                                                            \
    "&client_assertion_type=urn%3Aietf%3Aparams%3Aoauth%3Aclient-assertion-type%3Ajwt-bearer"      \
    "&client_assertion="
#define GOOGLE_SCOPE "https://www.googleapis.com/auth/devstorage.read_write"
#define GOOGLE_TOKEN_URL "https://oauth2.googleapis.com/token"
#define ASSERTION_LIFETIME_S 3600
#define CLAIMS_BYTES_MAX 2048u
#define SIGNATURE_BYTES_MAX 1024u /* For RSA keys of up to 8,192 bits. */

/* Sends the request, and reads the token in its response. */
static enum tide_err call(struct tide__fetch *fetch, const char *method,
                          struct tide__credentials **out, struct tide_diag *diag)
{
    enum tide_err err = tide__fetch_call(fetch, method, diag);
    struct tide_oauth2_response response;
    const char *token;
    int64_t left_s;

    if (err != TIDE_OK)
        return err;
    tide_oauth2_response_read(tide_slice_str((const char *)fetch->response.ptr), &response);
    tide_buf_byte(&response.token, '\0');
    token = response.token.failed ? NULL : (const char *)response.token.ptr;
    left_s = tide_min_i64(response.lifetime_s, TIDE__KEYS_LIFETIME_MS_MAX / 1000);
    if (tide__token_is_plain(token) && left_s > 0)
        err = tide__credentials_new("", token, NULL, tide_clock_mono_ms() + left_s * 1000, out);
    else
        err = tide_diag_err(diag, TIDE_ERR_IO, "%s: the response has no valid token",
                            tide_log_url((const char *)fetch->url.ptr));
    tide_oauth2_response_deinit(&response);
    return err;
}

/* ---- Azure ---- */

/* `proof` is the beginning of the parameter that has the secret, and `variable` is where that is
 * from. */
static enum tide_err call_entra(struct tide__fetch *fetch, const char *variable, const char *proof,
                                const char *secret, struct tide__credentials **out,
                                struct tide_diag *diag)
{
    const char *host =
        tide__setting(NULL, "AZURE_AUTHORITY_HOST", "https://login.microsoftonline.com");
    const char *client = tide__setting(NULL, "AZURE_CLIENT_ID", NULL);
    const char *tenant = tide__setting(NULL, "AZURE_TENANT_ID", NULL);

    if (client == NULL || tenant == NULL)
        return tide_diag_err(diag, TIDE_ERR_IO, "%s needs AZURE_CLIENT_ID and AZURE_TENANT_ID",
                             variable);
    tide_buf_printf(&fetch->url, "%s%s%s/oauth2/v2.0/token", host,
                    host[strlen(host) - 1] == '/' ? "" : "/", tenant);
    tide_buf_byte(&fetch->url, '\0');
    tide_buf_str(&fetch->form,
                 "grant_type=client_credentials&scope=" AZURE_RESOURCE ".default&client_id=");
    tide__bucket_encode(&fetch->form, client, false);
    tide_buf_str(&fetch->form, proof);
    tide__bucket_encode(&fetch->form, secret, false);
    tide__fetch_hide(fetch, secret);
    return call(fetch, "POST", out, diag);
}

static enum tide_err call_entra_with_file(struct tide__fetch *fetch, const char *path,
                                          struct tide__credentials **out, struct tide_diag *diag)
{
    struct tide_buf token = {0};
    enum tide_err err = tide__token_read(path, &token, diag);

    if (err == TIDE_OK)
        err = call_entra(fetch, "AZURE_FEDERATED_TOKEN_FILE", AZURE_ASSERTION,
                         (const char *)token.ptr, out, diag);
    tide_buf_deinit(&token);
    return err;
}

/* Logs once which variables Azure's own tools would prefer to the identity of the machine. */
static void name_unsupported_variables(void)
{
    static const char *const variables[] = {"AZURE_STORAGE_CONNECTION_STRING",
                                            "AZURE_STORAGE_SAS_TOKEN",
                                            "AZURE_CLIENT_CERTIFICATE_PATH",
                                            "AZURE_USERNAME",
                                            "IDENTITY_ENDPOINT",
                                            "MSI_ENDPOINT"};
    static atomic_bool has_logged;

    if (atomic_exchange(&has_logged, true))
        return;
    for (size_t i = 0; i < sizeof(variables) / sizeof(variables[0]); i++)
        if (tide__setting(NULL, variables[i], NULL) != NULL)
            tide_log(
                TIDE_LOG_WARN, "object",
                "a variable with credentials is not supported; using the identity of the machine",
                "variable=%s", variables[i]);
}

enum tide_err tide__azure_fetch_token(struct tide__fetch *fetch, struct tide__credentials **out,
                                      struct tide_diag *diag)
{
    const char *client = tide__setting(NULL, "AZURE_CLIENT_ID", NULL);
    const char *secret = tide__setting(NULL, "AZURE_CLIENT_SECRET", NULL);
    const char *token_file = tide__setting(NULL, "AZURE_FEDERATED_TOKEN_FILE", NULL);

    if (secret != NULL)
        return call_entra(fetch, "AZURE_CLIENT_SECRET", "&client_secret=", secret, out, diag);
    if (token_file != NULL)
        return call_entra_with_file(fetch, token_file, out, diag);
    name_unsupported_variables();
    fetch->may_be_updating = true;
    tide_buf_str(&fetch->url, tide__setting(NULL, "AZURE_POD_IDENTITY_AUTHORITY_HOST",
                                            "http://169.254.169.254"));
    tide_buf_str(&fetch->url,
                 "/metadata/identity/oauth2/token?api-version=2018-02-01&resource=" AZURE_RESOURCE);
    if (client != NULL) {
        tide_buf_str(&fetch->url, "&client_id=");
        tide__bucket_encode(&fetch->url, client, false);
    }
    tide_buf_byte(&fetch->url, '\0');
    tide__fetch_text(&fetch->header, "Metadata: ", "true");
    return call(fetch, "GET", out, diag);
}

/* ---- Google Cloud ---- */

/* Appends a part of a JWT: URL-safe Base64 without padding. */
static void write_jwt_part(struct tide_slice bytes, struct tide_buf *out)
{
    const size_t first = out->len;

    tide_base64_encode(bytes, out);
    while (out->len > first && out->ptr[out->len - 1] == '=')
        out->len--;
    for (size_t i = first; i < out->len; i++)
        if (out->ptr[i] == '+' || out->ptr[i] == '/')
            out->ptr[i] = out->ptr[i] == '+' ? '-' : '_';
}

/* Appends the signature of what the buffer holds. Returns false if the key cannot sign. */
static bool sign_jwt(const char *pem, struct tide_buf *jwt)
{
    BIO *bio = BIO_new_mem_buf(pem, -1);
    /* With an empty passphrase, OpenSSL does not ask the terminal for one. */
    EVP_PKEY *key = bio == NULL ? NULL : PEM_read_bio_PrivateKey(bio, NULL, NULL, (char[]){""});
    EVP_MD_CTX *digest = EVP_MD_CTX_new();
    uint8_t signature[SIGNATURE_BYTES_MAX];
    size_t len = sizeof(signature);
    const bool ok = key != NULL && digest != NULL &&
                    EVP_DigestSignInit(digest, NULL, EVP_sha256(), NULL, key) == 1 &&
                    EVP_DigestSign(digest, signature, &len, jwt->ptr, jwt->len) == 1;

    tide_buf_byte(jwt, '.');
    if (ok)
        write_jwt_part((struct tide_slice){signature, len}, jwt);
    EVP_MD_CTX_free(digest);
    EVP_PKEY_free(key);
    BIO_free(bio);
    ERR_clear_error();
    return ok;
}

/* Prepares the request of a service account. Returns false if `account` is not the key of one. */
static bool write_assertion(struct tide__fetch *fetch, json_t *account)
{
    const json_int_t now_s = tide_clock_wall_ms() / 1000;
    const char *email, *pem, *url;
    char text[CLAIMS_BYTES_MAX];
    struct tide_buf jwt = {0};
    json_t *claims;
    size_t len;
    bool ok;

    if (json_unpack(account, "{s:s, s:s, s:s}", "client_email", &email, "private_key", &pem,
                    "token_uri", &url) != 0)
        return false;
    claims = json_pack("{s:s, s:s, s:s, s:I, s:I}", "iss", email, "scope", GOOGLE_SCOPE, "aud", url,
                       "iat", now_s, "exp", now_s + ASSERTION_LIFETIME_S);
    len = json_dumpb(claims, text, sizeof(text), JSON_COMPACT);
    json_decref(claims);
    if (len == 0 || len > sizeof(text))
        return false;
    write_jwt_part(TIDE_SLICE("{\"alg\":\"RS256\",\"typ\":\"JWT\"}"), &jwt);
    tide_buf_byte(&jwt, '.');
    write_jwt_part((struct tide_slice){(const uint8_t *)text, len}, &jwt);
    ok = sign_jwt(pem, &jwt);
    tide__fetch_text(&fetch->url, url, "");
    tide_buf_str(&fetch->form,
                 "grant_type=urn%3Aietf%3Aparams%3Aoauth%3Agrant-type%3Ajwt-bearer&assertion=");
    tide_buf_slice(&fetch->form, tide_buf_view(&jwt));
    tide_buf_byte(&jwt, '\0');
    if (!jwt.failed)
        tide__fetch_hide(fetch, (const char *)jwt.ptr);
    fetch->form.failed |= jwt.failed;
    tide_buf_deinit(&jwt);
    return ok;
}

/* Prepares the request of a user who has logged in with gcloud. Returns false if `user` is not such
 * a login. */
static bool write_refresh(struct tide__fetch *fetch, json_t *user)
{
    const char *client, *secret, *token, *url = GOOGLE_TOKEN_URL;

    if (json_unpack(user, "{s:s, s:s, s:s, s?s}", "client_id", &client, "client_secret", &secret,
                    "refresh_token", &token, "token_uri", &url) != 0)
        return false;
    tide__fetch_text(&fetch->url, url, "");
    tide_buf_str(&fetch->form, "grant_type=refresh_token&client_id=");
    tide__bucket_encode(&fetch->form, client, false);
    tide_buf_str(&fetch->form, "&client_secret=");
    tide__bucket_encode(&fetch->form, secret, false);
    tide_buf_str(&fetch->form, "&refresh_token=");
    tide__bucket_encode(&fetch->form, token, false);
    tide__fetch_hide(fetch, token);
    return true;
}

/* Returns whether gcloud has saved default credentials, and gets their path. */
static bool find_login(char path[PATH_MAX])
{
    const char *folder = tide__setting(NULL, "CLOUDSDK_CONFIG", NULL);
    const char *home = tide__setting(NULL, "HOME", NULL);

    if (folder == NULL && home == NULL)
        return false;
    snprintf(path, PATH_MAX, "%s%s/application_default_credentials.json",
             folder != NULL ? folder : home, folder != NULL ? "" : "/.config/gcloud");
    return access(path, R_OK) == 0;
}

static enum tide_err call_with_key(struct tide__fetch *fetch, const char *path,
                                   struct tide__credentials **out, struct tide_diag *diag)
{
    struct tide_buf file = {0};
    const enum tide_err err = tide_user_text_read(path, TIDE__RESPONSE_BYTES_MAX, &file, diag);
    json_t *account = json_loadb((const char *)file.ptr, file.len, 0, NULL);
    const bool ok =
        err == TIDE_OK && (write_refresh(fetch, account) || write_assertion(fetch, account));

    json_decref(account);
    tide_buf_deinit(&file);
    if (err != TIDE_OK) /* Not TIDE_ERR_NOT_FOUND, which would mean that there is no such object. */
        return err == TIDE_ERR_NO_MEMORY ? err : TIDE_ERR_IO;
    return ok ? call(fetch, "POST", out, diag)
              : tide_diag_err(
                    diag, TIDE_ERR_IO,
                    "%s is not the key file of a service account, nor the login of a user. "
                    "GOOGLE_APPLICATION_CREDENTIALS supports no other types",
                    path);
}

enum tide_err tide__gcs_fetch_token(struct tide__fetch *fetch, struct tide__credentials **out,
                                    struct tide_diag *diag)
{
    const char *path = tide__setting(NULL, "GOOGLE_APPLICATION_CREDENTIALS", NULL);
    char login[PATH_MAX];

    if (path == NULL && find_login(login))
        path = login;
    if (path != NULL)
        return call_with_key(fetch, path, out, diag);
    tide_buf_printf(&fetch->url,
                    "http://%s/computeMetadata/v1/instance/service-accounts/default/token",
                    tide__setting(NULL, "GCE_METADATA_HOST", "169.254.169.254"));
    tide_buf_byte(&fetch->url, '\0');
    tide__fetch_text(&fetch->header, "Metadata-Flavor: ", "Google");
    return call(fetch, "GET", out, diag);
}
