/**
 * Collations by name and by OID: those that compare bytes, one for each locale, and those of CREATE COLLATION.
 * Source  the locale identifiers of the Unicode Common Locale Data Repository, version 42.
 */
import { featureVersions } from "../../config/cluster-version.ts";
import { SqlError } from "../sql-error.ts";
import { type Locale, tablesOf } from "../values/collation/locales.ts";
import { collatedType, collationWith, isCollatable } from "../values/collation.ts";
import type { Collation, SqlType } from "../values/sql-type.ts";
import type { Catalog } from "./catalog.ts";
import { objectsOfKind } from "./catalog-indexes.ts";
import type { CatalogObject, CollationId, DatabaseLocale, Oid, UserCollation } from "./relation.ts";

/** Each language, followed by its scripts and regions. The position of a locale determines its OID, so only append. */
const LOCALES = `und
af:NA,ZA agq:CM ak:GH am:ET ar:001,AE,BH,DJ,DZ,EG,EH,ER,IL,IQ,JO,KM,KW,LB,LY,MA,MR,OM,PS,QA,SA,SD,SO,SS
,SY,TD,TN,YE as:IN asa:TZ ast:ES az:Cyrl,Cyrl-AZ,Latn,Latn-AZ bas:CM be:BY bem:ZM bez:TZ bg:BG bgc:IN bho:IN bm:ML bn:BD
,IN bo:CN,IN br:FR brx:IN bs:Cyrl,Cyrl-BA,Latn,Latn-BA ca:AD,ES,FR,IT ccp:BD,IN ce:RU ceb:PH cgg:UG chr:US ckb:IQ,IR
cs:CZ cv:RU cy:GB da:DK,GL dav:KE de:AT,BE,CH,DE,IT,LI,LU dje:NE doi:IN dsb:DE dua:CM dyo:SN dz:BT ebu:KE ee:GH,TG
el:CY,GR en:001,150,AE,AG,AI,AS,AT,AU,BB,BE,BI,BM,BS,BW,BZ,CA,CC,CH,CK,CM,CX,CY,DE,DG,DK,DM,ER,FI
,FJ,FK,FM,GB,GD,GG,GH,GI,GM,GU,GY,HK,IE,IL,IM,IN,IO,JE,JM,KE,KI,KN,KY,LC,LR,LS,MG,MH,MO,MP,MS,MT
,MU,MV,MW,MY,NA,NF,NG,NL,NR,NU,NZ,PG,PH,PK,PN,PR,PW,RW,SB,SC,SD,SE,SG,SH,SI,SL,SS,SX,SZ,TC,TK,TO
,TT,TV,TZ,UG,UM,US,VC,VG,VI,VU,WS,ZA,ZM,ZW eo:001 es:419,AR,BO,BR,BZ,CL,CO,CR,CU,DO,EA,EC,ES,GQ,GT
,HN,IC,MX,NI,PA,PE,PH,PR,PY,SV,US,UY,VE et:EE eu:ES ewo:CM fa:AF,IR ff:Adlm,Adlm-BF,Adlm-CM,Adlm-GH,Adlm-GM
,Adlm-GN,Adlm-GW,Adlm-LR,Adlm-MR,Adlm-NE,Adlm-NG,Adlm-SL,Adlm-SN,Latn,Latn-BF,Latn-CM,Latn-GH,Latn-GM,Latn-GN
,Latn-GW,Latn-LR,Latn-MR,Latn-NE,Latn-NG,Latn-SL,Latn-SN fi:FI fil:PH fo:DK,FO fr:BE,BF,BI,BJ,BL,CA,CD,CF,CG,CH
,CI,CM,DJ,DZ,FR,GA,GF,GN,GP,GQ,HT,KM,LU,MA,MC,MF,MG,ML,MQ,MR,MU,NC,NE,PF,PM,RE,RW,SC,SN,SY,TD,TG
,TN,VU,WF,YT fur:IT fy:NL ga:GB,IE gd:GB gl:ES gsw:CH,FR,LI gu:IN guz:KE gv:IM ha:GH,NE,NG haw:US he:IL hi:IN,Latn
,Latn-IN hr:BA,HR hsb:DE hu:HU hy:AM ia:001 id:ID ig:NG ii:CN is:IS it:CH,IT,SM,VA ja:JP jgo:CM jmc:TZ jv:ID ka:GE kab:DZ
kam:KE kde:TZ kea:CV kgp:BR khq:ML ki:KE kk:KZ kkj:CM kl:GL kln:KE km:KH kn:IN ko:KP,KR kok:IN ks:Arab,Arab-IN,Deva,Deva-IN
ksb:TZ ksf:CM ksh:DE ku:TR kw:GB ky:KG lag:TZ lb:LU lg:UG lkt:US ln:AO,CD,CF,CG lo:LA lrc:IQ,IR lt:LT lu:CD luo:KE luy:KE
lv:LV mai:IN mas:KE,TZ mer:KE mfe:MU mg:MG mgh:MZ mgo:CM mi:NZ mk:MK ml:IN mn:MN mni:Beng,Beng-IN mr:IN ms:BN,ID,MY,SG
mt:MT mua:CM my:MM mzn:IR naq:NA nb:NO,SJ nd:ZW ne:IN,NP nl:AW,BE,BQ,CW,NL,SR,SX nmg:CM nn:NO nnh:CM no nus:SS nyn:UG
om:ET,KE or:IN os:GE,RU pa:Arab,Arab-PK,Guru,Guru-IN pcm:NG pl:PL ps:AF,PK pt:AO,BR,CH,CV,GQ,GW,LU,MO,MZ,PT,ST
,TL qu:BO,EC,PE raj:IN rm:CH rn:BI ro:MD,RO rof:TZ ru:BY,KG,KZ,MD,RU,UA rw:RW rwk:TZ sa:IN sah:RU saq:KE sat:Olck
,Olck-IN sbp:TZ sc:IT sd:Arab,Arab-PK,Deva,Deva-IN se:FI,NO,SE seh:MZ ses:ML sg:CF shi:Latn,Latn-MA,Tfng,Tfng-MA si:LK
sk:SK sl:SI smn:FI sn:ZW so:DJ,ET,KE,SO sq:AL,MK,XK sr:Cyrl,Cyrl-BA,Cyrl-ME,Cyrl-RS,Cyrl-XK,Latn,Latn-BA,Latn-ME
,Latn-RS,Latn-XK su:Latn,Latn-ID sv:AX,FI,SE sw:CD,KE,TZ,UG ta:IN,LK,MY,SG te:IN teo:KE,UG tg:TJ th:TH ti:ER,ET
tk:TM to:TO tr:CY,TR tt:RU twq:NE tzm:MA ug:CN uk:UA ur:IN,PK uz:Arab,Arab-AF,Cyrl,Cyrl-UZ,Latn,Latn-UZ vai:Latn
,Latn-LR,Vaii,Vaii-LR vi:VN vun:TZ wae:CH wo:SN xh:ZA xog:UG yav:CM yi:001 yo:BJ,NG yrl:BR,CO,VE yue:Hans,Hans-CN,Hant
,Hant-HK zgh:MA zh:Hans,Hans-CN,Hans-HK,Hans-MO,Hans-SG,Hant,Hant-HK,Hant-MO,Hant-TW zu:ZA`;

const FIRST_ICU_OID = 12_342;
const FIRST_LIBC_OID = 14_000;
/** A database with a locale has a `UserCollation` with this OID, so that its copies and backups keep the locale. */
export const DEFAULT_COLLATION: Oid = 100;
const BYTEWISE: Readonly<Record<string, Oid>> = { default: DEFAULT_COLLATION, C: 950, POSIX: 951, ucs_basic: 12_340 };

let icuOids: ReadonlyMap<string, Oid> | undefined;

/** By the name of the collation, such as `de-AT-x-icu`. */
export function icuCollations(): ReadonlyMap<string, Oid> {
  icuOids ??= new Map(
    LOCALES.split(/\s(?!,)/)
      .flatMap((entry) => {
        const [language = "", ...variants] = entry.split(/\n?[:,]/);
        return [language, ...variants.map((variant) => `${language}-${variant}`)];
      })
      .map((locale, i) => [`${locale}-x-icu`, FIRST_ICU_OID + i]),
  );
  return icuOids;
}

let libcOids: ReadonlyMap<string, Oid> | undefined;

/** By the name of the collation, such as `de_AT.utf8`. The position determines the OID (collation/frozen-tables). */
export function libcCollations(): ReadonlyMap<string, Oid> {
  libcOids ??= new Map(
    [
      "C.utf8",
      ...tablesOf("libc")
        .keys()
        .flatMap((locale) => [locale, `${locale}.utf8`]),
    ].map((name, i) => [name, FIRST_LIBC_OID + i]),
  );
  return libcOids;
}

/** For a built-in collation other than "default". */
export function localeOfName(name: string): Locale {
  if (name.endsWith("-x-icu")) return { provider: "icu", locale: name.slice(0, -"-x-icu".length) };
  if (Object.hasOwn(BYTEWISE, name)) return { provider: "libc", locale: name === "POSIX" ? name : "C" };
  return { provider: "libc", locale: name.replace(/(\.utf8)?$/, ".utf8") };
}

/** 0 if there is no such collation. */
export function oidOfCollation(id: CollationId): Oid {
  if (typeof id === "number") return id;
  return (Object.hasOwn(BYTEWISE, id) ? BYTEWISE[id] : (icuCollations().get(id) ?? libcCollations().get(id))) ?? 0;
}

export const builtinCollationName = (oid: Oid): string | undefined =>
  Object.keys(BYTEWISE).find((name) => BYTEWISE[name] === oid) ??
  [...icuCollations(), ...libcCollations()].find(([, it]) => it === oid)?.[0];

export const userCollations = (catalog: Catalog): readonly UserCollation[] =>
  objectsOfKind(catalog, "collation").filter(({ oid }) => oid !== DEFAULT_COLLATION);

export function findCollation(
  catalog: Catalog,
  names: readonly string[],
  path: readonly string[],
): CollationId | undefined {
  const [name = "", schema] = names.toReversed();
  if ((schema ?? "pg_catalog") === "pg_catalog" && oidOfCollation(name) !== 0) return name;
  const named = userCollations(catalog).filter((it) => it.name === name);
  return (schema === undefined ? path : [schema]).flatMap((each) =>
    named.filter((it) => it.schema === catalog.schema(each)?.oid),
  )[0]?.oid;
}

type Objects = { objectOf(oid: Oid): CatalogObject | undefined };

const builtIn = new Map<string, Collation>();
const defined = new WeakMap<UserCollation, Collation>();

/** "default" has no order here, so that types without a collation need no variant (collation/default-on-ordering). */
export function collationById(catalog: Objects, id: CollationId): Collation {
  if (typeof id === "string" && Object.hasOwn(BYTEWISE, id)) return { id, name: id };
  if (typeof id === "string")
    return builtIn.getOrInsertComputed(id, () => collationWith({ id, name: id }, localeOfName(id)));
  const object = catalog.objectOf(id);
  if (object?.kind !== "collation") return { id: "default", name: "default" }; // DROP … CASCADE is removing its users
  const own = defined.getOrInsertComputed(object, () => collationWith({ id, name: object.name }, object));
  return { ...own, schema: catalog.objectOf(object.schema)?.name };
}

/** What "default" means in this database. Undefined: it has no locale. */
export function databaseCollation(catalog: Objects): Collation | undefined {
  const object = catalog.objectOf(DEFAULT_COLLATION);
  if (object?.kind !== "collation") return undefined;
  return defined.getOrInsertComputed(object, () => collationWith({ id: "default", name: "default" }, object));
}

/** That of a database that has asked for none. */
export const PLAIN_LOCALE: DatabaseLocale = { provider: "libc", locale: "C", collate: "C", ctype: "C.UTF-8" };

export function databaseLocaleIn(object: CatalogObject | undefined): DatabaseLocale | undefined {
  if (object?.kind !== "collation" || object.oid !== DEFAULT_COLLATION) return undefined;
  const { provider, locale, collate = locale, ctype = locale } = object;
  return { provider, locale, collate, ctype };
}

/** Fails with 55000 until all nodes know the collations of cluster version 3. */
export function requireCollations(store: { readonly hasCollations: boolean }, what: string): void {
  if (store.hasCollations) return;
  throw new SqlError("55000", `${what} requires cluster version ${featureVersions.collations}`, {
    hint: "Upgrade all nodes, and finalize the upgrade.",
  });
}

/** The type of a column, a field or a domain that is declared with this collation. */
export function withDeclaredCollation(catalog: Objects, type: SqlType, id: CollationId | undefined): SqlType {
  if (id === undefined || !isCollatable(type)) return type;
  return collatedType(type, { collation: collationById(catalog, id), strength: "implicit" });
}
