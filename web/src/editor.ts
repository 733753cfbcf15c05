/* The editor for PromQL, with Prometheus' own language support. It is a bundle of its own, which is loaded after the page. */
import { PromQLExtension } from "@prometheus-io/codemirror-promql";
import { send } from "./api";
import { editorFor } from "./codemirror";

export default editorFor(() =>
  new PromQLExtension()
    .setComplete({ remote: { url: ".", fetchFn: send, httpMethod: "GET", cache: { maxAge: 60000 } } })
    .asExtension(),
);
