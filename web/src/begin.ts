/* Sets the colours before the browser shows the navigation in index.html, and then loads the application. It is a classic script, so it must not import anything else. */
const theme = (() => {
  try {
    return (JSON.parse(localStorage.getItem("tidemark.settings") ?? "{}") as { theme?: string }).theme;
  } catch {
    return undefined; /* Storage is forbidden. */
  }
})();
if (theme === "light" || theme === "dark") document.documentElement.dataset.theme = theme;

/* A busy browser can paint before it has parsed the whole page. It would add the rest behind the application. */
function start(): void {
  if (document.readyState === "loading") document.addEventListener("DOMContentLoaded", start);
  else void import("./main");
}

/* The browser paints after the callbacks of an animation frame, and then the timer fires. Hidden pages have no animation frames. */
if (document.hidden) start();
else requestAnimationFrame(() => setTimeout(start));
