#include "shop_private.h"

#include "tide/base/assert.h"

/* How often an optional call is made. */
#define OPTIONAL_PROBABILITY 0.5
/* The busiest services fail so often on a good day. */
#define BACKGROUND_ERROR_RATIO 0.0006

struct row {
    const char *service;
    const char *operation; /* A method and a route, or the topic of a queue. */
    /* The services that it calls, in order. "?" marks an optional call. A service without a row
     * only reads its database. */
    const char *calls;
};

/* Traces begin at the first rows. */
#define ENTRY_COUNT 10u
static const struct row rows[] = {
    {"frontend", "POST /checkout", "session checkout"},
    {"frontend", "GET /", "session content recommendations promotions? feature-flags"},
    {"frontend", "GET /products/{id}", "session catalog reviews pricing inventory?"},
    {"frontend", "GET /search", "session search ads?"},
    {"frontend", "GET /cart", "session cart delivery-options recommendations?"},
    {"frontend", "GET /account", "session accounts order-history loyalty? support?"},
    {"mobile-api", "GET /feed", "auth catalog recommendations wishlist? app-config"},
    {"mobile-api", "GET /orders/{id}", "auth order-history tracking returns?"},
    {"seller-portal", "GET /dashboard", "auth sellers listings payouts? reports?"},
    {"partner-api", "GET /offers", "api-keys rate-limiter catalog pricing affiliates?"},

    {"session", "GET /sessions/{id}", "auth? geo-ip? consent?"},
    {"auth", "POST /tokens/verify", "users permissions? mfa?"},
    {"content", "GET /pages/{id}", "banners navigation translations seo?"},
    {"recommendations", "GET /recommendations", "user-profiles ranking trending? similar-items?"},
    {"ranking", "POST /rank", "feature-store model-server experiments?"},
    {"promotions", "GET /promotions", "campaigns coupons? segments?"},
    {"catalog", "GET /products/{id}", "categories media brands? variants? size-guide?"},
    {"media", "GET /media/{id}", "thumbnails videos?"},
    {"reviews", "GET /reviews", "ratings questions? moderation?"},
    {"pricing", "POST /prices", "price-lists currency discounts?"},
    {"inventory", "GET /stock/{sku}", "warehouses store-stock? suppliers?"},
    {"search", "GET /search", "query-parser search-index facets ranking? autocomplete?"},
    {"query-parser", "POST /parse", "spellcheck synonyms"},
    {"ads", "GET /ads", "ad-auction ad-budgets"},
    {"cart", "GET /carts/{id}", "pricing bundles? saved-items?"},
    {"delivery-options", "GET /options", "addresses carriers pickup-points? delivery-slots?"},
    {"checkout", "POST /orders", "cart tax payment orders"},
    {"tax", "POST /taxes", "tax-rates customs?"},
    {"payment", "POST /charges", "fraud-detection card-vault gift-cards?"},
    {"fraud-detection", "POST /scores", "device-fingerprint risk-rules blocklist?"},
    {"orders", "POST /orders", "reservations fulfillment notifications invoicing analytics"},
    {"fulfillment", "orders.placed", "picking packing shipping"},
    {"shipping", "POST /shipments", "carriers labels route-planner?"},
    {"notifications", "orders.confirmed", "templates email sms? push?"},
    {"invoicing", "orders.paid", "ledger pdf-renderer archive?"},
    {"analytics", "orders.events", "attribution data-export?"},
    {"accounts", "GET /accounts/{id}", "users addresses preferences subscriptions? wallet?"},
    {"order-history", "GET /orders", "order-search receipts?"},
    {"loyalty", "GET /points", "rewards referrals?"},
    {"support", "GET /tickets", "chat help-center"},
    {"tracking", "GET /parcels/{id}", "carriers eta"},
    {"returns", "GET /returns", "refunds warranty?"},
    {"sellers", "GET /sellers/{id}", "seller-ratings contracts?"},
    {"listings", "GET /listings", "catalog compliance? bulk-import?"},
    {"payouts", "GET /payouts", "ledger commissions"},
    {"reports", "GET /reports", "forecasts"},
};
#define ROW_COUNT (sizeof(rows) / sizeof(rows[0]))

struct maker {
    struct shop *shop;
    struct tide_arena *arena;
    bool failed; /* There was no memory. */
};

static const char *join(struct maker *m, const char *prefix, struct tide_slice name)
{
    const char *text = tide_arena_printf(m->arena, "%s%.*s", prefix, TIDE_SLICE_ARGS(name));

    m->failed |= text == NULL;
    return text != NULL ? text : "";
}

/* Returns the index of a service's first operation, or operation_count if it has none. */
static uint32_t find_operation(const struct shop *shop, struct tide_slice service)
{
    uint32_t i = 0;

    while (i < shop->operation_count &&
           !tide_slice_eq(tide_slice_str(shop->services[shop->operations[i].service]), service))
        i++;
    return i;
}

/* Returns the index of the new operation. Adds its service, too, if that is new. */
static uint32_t add_operation(struct maker *m, struct tide_slice service, const char *name,
                              enum tide_call_protocol protocol)
{
    struct shop *shop = m->shop;
    const uint32_t index = shop->operation_count, sibling = find_operation(shop, service);

    TIDE_ASSERT(index < SHOP_OPERATIONS_MAX);
    if (sibling == index && !m->failed) {
        TIDE_ASSERT(shop->service_count < SHOP_SERVICES_MAX);
        shop->versions[shop->service_count] = "2.13.2";
        shop->services[shop->service_count++] = join(m, "", service);
    }
    shop->operations[index] = (struct tide_service_operation){
        .service = sibling < index ? shop->operations[sibling].service : shop->service_count - 1,
        .name = name,
        .protocol = protocol,
        .latency_ms = 0.5 + (double)(tide_hash64(service, protocol) % 30) / 10};
    return shop->operation_count++;
}

static void add_call(struct shop *shop, uint32_t caller, uint32_t callee, double probability)
{
    struct tide_service_call *calls = shop->operations[caller].calls;
    size_t i = 0;

    while (i < TIDE_SERVICE_CALLS_MAX && calls[i].probability > 0)
        i++;
    TIDE_ASSERT(i < TIDE_SERVICE_CALLS_MAX);
    calls[i] = (struct tide_service_call){callee, probability};
}

/* Returns the operation by which others call a service. Adds the service if it has no row. */
static uint32_t callee_of(struct maker *m, struct tide_slice service)
{
    const uint32_t index = find_operation(m->shop, service);

    if (index == m->shop->operation_count) {
        (void)add_operation(m, service, join(m, "GET /", service), TIDE_CALL_HTTP);
        add_call(m->shop, index,
                 add_operation(m, service, join(m, "SELECT ", service), TIDE_CALL_DATABASE), 0.3);
        m->shop->is_untraced[m->shop->operations[index].service] = tide_hash64(service, 0) % 6 == 0;
    }
    return index;
}

static void add_background_errors(struct shop *shop)
{
    static const char *const services[] = {"session", "auth", "catalog", "pricing"};

    for (size_t i = 0; i < sizeof(services) / sizeof(services[0]); i++) {
        struct tide_service_operation *operation =
            &shop->operations[find_operation(shop, tide_slice_str(services[i]))];

        operation->error_ratio = BACKGROUND_ERROR_RATIO;
        operation->error = "connection reset by peer";
        operation->error_log = "msg=\"cache lookup failed: connection reset by peer\"";
    }
}

enum tide_err tide__shop_init(struct shop *shop, bool is_staging, struct tide_arena *arena)
{
    struct maker m = {shop, arena, false};

    *shop = (struct shop){
        .graph = {1, shop->services, shop->operations, ENTRY_COUNT, "production", shop->versions}};
    if (is_staging)
        shop->graph = (struct tide_service_graph){
            2, shop->services, shop->operations, 1, "staging", shop->versions, false};
    for (size_t i = 0; i < ROW_COUNT; i++)
        (void)add_operation(&m, tide_slice_str(rows[i].service), rows[i].operation,
                            strchr(rows[i].operation, '/') ? TIDE_CALL_HTTP : TIDE_CALL_QUEUE);
    for (uint32_t i = 0; i < ROW_COUNT; i++) {
        shop->operations[i].is_parallel = strncmp(rows[i].operation, "GET", 3) == 0;
        for (const char *at = rows[i].calls; *at != '\0' && !m.failed; at += strspn(at, "? ")) {
            const struct tide_slice name = {(const uint8_t *)at, strcspn(at, "? ")};

            at += name.len;
            add_call(shop, i, callee_of(&m, name), *at == '?' ? OPTIONAL_PROBABILITY : 1);
        }
    }
    if (m.failed)
        return TIDE_ERR_NO_MEMORY;
    add_background_errors(shop);
    /* The last operation is the one that fails in the incident. */
    add_call(shop, find_operation(shop, TIDE_SLICE("payment")),
             add_operation(&m, TIDE_SLICE("payment"), "INSERT charges", TIDE_CALL_DATABASE), 1);
    return TIDE_OK;
}

void tide__shop_begin_incident(struct shop *shop)
{
    shop->failing = &shop->operations[shop->operation_count - 1];
    shop->versions[shop->failing->service] = "2.14.0";
    shop->failing->latency_ms = 600;
    shop->failing->error_ratio = 0.4;
    shop->failing->error = "no database connection is available";
    shop->failing->error_log =
        "msg=\"connection pool exhausted: release 2.14.0 lowered DB_POOL_SIZE from 50 to 5\"";
}
