/* What each type of panel gets. */
import type { Period } from "../../range";
import type { StyledField } from "../fields";
import type { Reply } from "../load";
import type { Panel } from "../model";
import type { Query } from "../queries";
import type { Scope } from "../variables";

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
