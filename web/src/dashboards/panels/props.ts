/* What each type of panel gets. */
import type { Period } from "../../range";
import type { StyledField } from "../data/fields";
import type { Reply } from "../data/load";
import type { Panel } from "../data/model";
import type { Query } from "../data/queries";
import type { Scope } from "../data/variables";

export interface PanelProps {
  /** In the present schema. */
  panel: Panel;
  title: string;
  scope: Scope;
  period: Period;
  queries: Query[];
  replies: Reply[];
  frames: StyledField[][];
  /** About how much wider than high the panel is. */
  aspect: number;
  dark: boolean;
  onZoom(from: number, to: number): void;
}
