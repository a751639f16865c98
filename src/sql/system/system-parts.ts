/** The parts of the system catalog. A feature adds its own here. */

import { accessMethodPart } from "./access-method-rows.ts";
import { activityPart } from "./activity-rows.ts";
import { classPart } from "./class-rows.ts";
import { clusterPart } from "./cluster-rows.ts";
import { collationPart } from "./collation-rows.ts";
import { constraintPart } from "./constraint-rows.ts";
import { definitionPart } from "./definition-functions.ts";
import { dependencyPart } from "./dependency-rows.ts";
import { descriptionPart } from "./description-rows.ts";
import { domainPart } from "./domain-rows.ts";
import { eventTriggerPart } from "./event-trigger-rows.ts";
import { extendedStatisticsPart } from "./extended-statistics-rows.ts";
import { extensionPart } from "./extension-rows.ts";
import { inputPart } from "./input-functions.ts";
import { languagePart } from "./language-rows.ts";
import { objectPart } from "./object-functions.ts";
import { operatorPart } from "./operator-rows.ts";
import { partitionPart } from "./partition-rows.ts";
import { privilegePart } from "./privilege-rows.ts";
import { publicationPart } from "./publication-rows.ts";
import { rangePart } from "./range-rows.ts";
import { rolePart } from "./role-rows.ts";
import { routinePart } from "./routine-rows.ts";
import { serverPart } from "./server-rows.ts";
import { settingPart } from "./setting-rows.ts";
import { sharedDependencyPart } from "./shared-dependency-rows.ts";
import { sizePart } from "./size-functions.ts";
import { standardConstraintPart } from "./standard-constraints.ts";
import { standardRelationPart } from "./standard-relations.ts";
import { standardRoutinePart } from "./standard-routines.ts";
import { statementPart } from "./statement-rows.ts";
import { statisticsPart } from "./statistics-rows.ts";
import { subscriptionPart } from "./subscription-rows.ts";
import type { SystemPart } from "./system-part.ts";
import { textSearchPart } from "./text-search-rows.ts";
import { triggerPart } from "./trigger-rows.ts";
import { typePart } from "./type-rows.ts";
import { viewFunctionPart } from "./view-functions.ts";
import { viewPart } from "./view-rows.ts";
import { updatabilityPart } from "./view-updatability.ts";
import { visibilityPart } from "./visibility.ts";
import { xidPart } from "./xid-functions.ts";

export const parts: readonly SystemPart[] = [
  accessMethodPart,
  activityPart,
  classPart,
  clusterPart,
  collationPart,
  constraintPart,
  definitionPart,
  dependencyPart,
  descriptionPart,
  extendedStatisticsPart,
  domainPart,
  eventTriggerPart,
  extensionPart,
  inputPart,
  languagePart,
  rangePart,
  sharedDependencyPart,
  partitionPart,
  objectPart,
  operatorPart,
  privilegePart,
  publicationPart,
  rolePart,
  routinePart,
  statementPart,
  serverPart,
  settingPart,
  sizePart,
  standardConstraintPart,
  standardRelationPart,
  standardRoutinePart,
  statisticsPart,
  subscriptionPart,
  textSearchPart,
  triggerPart,
  typePart,
  updatabilityPart,
  viewFunctionPart,
  viewPart,
  visibilityPart,
  xidPart,
];
