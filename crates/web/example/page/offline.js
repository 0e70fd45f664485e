// A service worker that lets the page load without a network.
const FILES = [
  "./", "chat.css", "chat.js", "history.js", "names.js", "room.js", "typing.js", "view.js",
  "/package/index.js", "/package/bindings_bg.wasm",
];
const CACHE = "overlane-chat";

addEventListener("install", (/** @type {any} */ event) => {
  event.waitUntil(caches.open(CACHE).then((cache) => cache.addAll(FILES)));
});

addEventListener("fetch", (/** @type {any} */ event) => {
  const { request } = /** @type {{ request: Request }} */ (event);
  if (request.method !== "GET" || new URL(request.url).origin !== location.origin) return;
  event.respondWith(fetch(request).then(
    async (response) => {
      if (response.ok) event.waitUntil((await caches.open(CACHE)).put(request.url.split(/[?#]/)[0], response.clone()));
      return response;
    },
    async () => (await caches.match(request, { ignoreSearch: true })) ?? Response.error(),
  ));
});
