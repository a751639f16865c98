/** The registry of object kinds (`object-kind.ts`). A feature adds a line to each table. */

import type { ObjectType } from "@pgsql/types";
import { collationKind } from "./collations.ts";
import { attributeKind } from "./composite-attributes.ts";
import { domainCheckKind, domainKind } from "./domain-kinds.ts";
import { eventTriggerKind } from "./events/event-triggers.ts";
import { statisticsKind } from "./extended-statistics.ts";
import { extensionKind, extensionMemberKinds } from "./extensions.ts";
import type { NamedKind, ObjectKind } from "./object-kind.ts";
import { operatorKind } from "./operators.ts";
import { policyKind } from "./privileges/policies.ts";
import { publicationKind, publicationKinds } from "./publications.ts";
import {
  columnKind,
  constraintKind,
  defaultKind,
  indexKind,
  schemaKind,
  sequenceKind,
  tableKind,
  typeKind,
  viewKind,
} from "./relation-kinds.ts";
import { routineKind } from "./routines/routine-kind.ts";
import { configurationKind, dictionaryKind, unaccentKinds } from "./text-search-kinds.ts";
import { triggerKind } from "./trigger-kind.ts";

/** For dependencies, DROP … CASCADE and pg_depend. */
export const objectKinds: readonly ObjectKind[] = [
  schemaKind,
  tableKind,
  viewKind,
  sequenceKind,
  typeKind,
  attributeKind,
  domainCheckKind,
  collationKind,
  columnKind,
  defaultKind,
  indexKind,
  constraintKind,
  triggerKind,
  statisticsKind,
  routineKind,
  operatorKind,
  configurationKind,
  dictionaryKind,
  ...unaccentKinds,
  // one kind per line
  extensionKind,
  ...extensionMemberKinds,
  policyKind,
  eventTriggerKind,
  ...publicationKinds,
];

/** For DROP, COMMENT and ALTER. `drop.ts` and `rename.ts` themselves find relations, schemas and types. */
export const namedKinds: Readonly<Partial<Record<ObjectType, NamedKind>>> = {
  OBJECT_STATISTIC_EXT: statisticsKind,
  OBJECT_TRIGGER: triggerKind,
  OBJECT_COLLATION: collationKind,
  OBJECT_DOMAIN: domainKind,
  OBJECT_DOMCONSTRAINT: domainCheckKind,
  OBJECT_FUNCTION: routineKind,
  OBJECT_PROCEDURE: routineKind,
  OBJECT_ROUTINE: routineKind,
  OBJECT_AGGREGATE: routineKind,
  OBJECT_TSCONFIGURATION: configurationKind,
  OBJECT_TSDICTIONARY: dictionaryKind,
  // one object type per line
  OBJECT_EXTENSION: extensionKind,
  OBJECT_EVENT_TRIGGER: eventTriggerKind,
  OBJECT_OPERATOR: operatorKind,
  OBJECT_POLICY: policyKind,
  OBJECT_PUBLICATION: publicationKind,
};
