/* Input that the user has not yet run or saved. It either outlives its page, or the user is asked before it is dropped. */
import { useLayoutEffect, useState } from "preact/hooks";

/** Each tells whether a change of the address would drop some input. */
const guards = new Set<() => boolean>();

/** Returns true unless there is input to lose, and the user wants to keep it. */
export const mayDrop = (isEdited: boolean): boolean => !isEdited || confirm("Discard what you have entered?");
export const mayNavigate = (): boolean => mayDrop([...guards].some((isEdited) => isEdited()));

/** Makes the browser ask before it closes or reloads the page while `isEdited` returns true. Returns the function that ends this. */
export function guardUnload(isEdited: () => boolean): () => void {
  const ask = (event: Event) => isEdited() && event.preventDefault();
  addEventListener("beforeunload", ask);
  return () => removeEventListener("beforeunload", ask);
}

/** Asks before any navigation while the component is shown and `isEdited` returns true. */
export function useGuard(isEdited: () => boolean): void {
  useLayoutEffect(() => {
    const end = guardUnload(isEdited);
    guards.add(isEdited);
    return () => {
      end();
      guards.delete(isEdited);
    };
  }, []);
}

const typed = new Map<string, string>();

/** Has the texts of query fields that differ from what has run. Each belongs to a field and to the query that it has replaced, so it is
 * there again when the user returns to that query. */
export function useTyped() {
  const [, render] = useState(0);
  return {
    get: (field: string, query: string): string => typed.get(`${field} ${query}`) ?? query,
    set(field: string, query: string, text: string): void {
      if (text === query) typed.delete(`${field} ${query}`);
      else typed.set(`${field} ${query}`, text);
      render((n) => n + 1);
    },
  };
}
