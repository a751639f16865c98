/** Written by scripts/record-system-relations.ts from PostgreSQL 17. `system-relations.ts` reads it. */
export const pgCatalog: string = `
826 r pg_default_acl, oid oid!, defaclrole oid!, defaclnamespace oid!, defaclobjtype char!, defaclacl aclitem[]!;
1213 r pg_tablespace, oid oid!, spcname name!, spcowner oid!, spcacl aclitem[], spcoptions text[];
1214 r pg_shdepend, dbid oid!, classid oid!, objid oid!, objsubid int4!, refclassid oid!, refobjid oid!, deptype char!;
1247 r pg_type, oid oid!, typname name!, typnamespace oid!, typowner oid!, typlen int2!, typbyval bool!, typtype char!, typcategory char!, typispreferred bool!, typisdefined bool!, typdelim char!,
  typrelid oid!, typsubscript regproc!, typelem oid!, typarray oid!, typinput regproc!, typoutput regproc!, typreceive regproc!, typsend regproc!, typmodin regproc!, typmodout regproc!,
  typanalyze regproc!, typalign char!, typstorage char!, typnotnull bool!, typbasetype oid!, typtypmod int4!, typndims int4!, typcollation oid!, typdefaultbin pg_node_tree, typdefault text,
  typacl aclitem[];
1249 r pg_attribute, attrelid oid!, attname name!, atttypid oid!, attlen int2!, attnum int2!, attcacheoff int4!, atttypmod int4!, attndims int2!, attbyval bool!, attalign char!, attstorage char!,
  attcompression char!, attnotnull bool!, atthasdef bool!, atthasmissing bool!, attidentity char!, attgenerated char!, attisdropped bool!, attislocal bool!, attinhcount int2!, attcollation oid!,
  attstattarget int2, attacl aclitem[], attoptions text[], attfdwoptions text[], attmissingval anyarray;
1255 r pg_proc, oid oid!, proname name!, pronamespace oid!, proowner oid!, prolang oid!, procost float4!, prorows float4!, provariadic oid!, prosupport regproc!, prokind char!, prosecdef bool!,
  proleakproof bool!, proisstrict bool!, proretset bool!, provolatile char!, proparallel char!, pronargs int2!, pronargdefaults int2!, prorettype oid!, proargtypes oidvector!, proallargtypes oid[],
  proargmodes char[], proargnames text[], proargdefaults pg_node_tree, protrftypes oid[], prosrc text!, probin text, prosqlbody pg_node_tree, proconfig text[], proacl aclitem[];
1259 r pg_class, oid oid!, relname name!, relnamespace oid!, reltype oid!, reloftype oid!, relowner oid!, relam oid!, relfilenode oid!, reltablespace oid!, relpages int4!, reltuples float4!,
  relallvisible int4!, reltoastrelid oid!, relhasindex bool!, relisshared bool!, relpersistence char!, relkind char!, relnatts int2!, relchecks int2!, relhasrules bool!, relhastriggers bool!,
  relhassubclass bool!, relrowsecurity bool!, relforcerowsecurity bool!, relispopulated bool!, relreplident char!, relispartition bool!, relrewrite oid!, relfrozenxid xid!, relminmxid xid!,
  relacl aclitem[], reloptions text[], relpartbound pg_node_tree;
1260 r pg_authid, oid oid!, rolname name!, rolsuper bool!, rolinherit bool!, rolcreaterole bool!, rolcreatedb bool!, rolcanlogin bool!, rolreplication bool!, rolbypassrls bool!, rolconnlimit int4!,
  rolpassword text, rolvaliduntil timestamptz;
1261 r pg_auth_members, oid oid!, roleid oid!, member oid!, grantor oid!, admin_option bool!, inherit_option bool!, set_option bool!;
1262 r pg_database, oid oid!, datname name!, datdba oid!, encoding int4!, datlocprovider char!, datistemplate bool!, datallowconn bool!, dathasloginevt bool!, datconnlimit int4!, datfrozenxid xid!,
  datminmxid xid!, dattablespace oid!, datcollate text!, datctype text!, datlocale text, daticurules text, datcollversion text, datacl aclitem[];
1417 r pg_foreign_server, oid oid!, srvname name!, srvowner oid!, srvfdw oid!, srvtype text, srvversion text, srvacl aclitem[], srvoptions text[];
1418 r pg_user_mapping, oid oid!, umuser oid!, umserver oid!, umoptions text[];
2224 r pg_sequence, seqrelid oid!, seqtypid oid!, seqstart int8!, seqincrement int8!, seqmax int8!, seqmin int8!, seqcache int8!, seqcycle bool!;
2328 r pg_foreign_data_wrapper, oid oid!, fdwname name!, fdwowner oid!, fdwhandler oid!, fdwvalidator oid!, fdwacl aclitem[], fdwoptions text[];
2396 r pg_shdescription, objoid oid!, classoid oid!, description text!;
2600 r pg_aggregate, aggfnoid regproc!, aggkind char!, aggnumdirectargs int2!, aggtransfn regproc!, aggfinalfn regproc!, aggcombinefn regproc!, aggserialfn regproc!, aggdeserialfn regproc!,
  aggmtransfn regproc!, aggminvtransfn regproc!, aggmfinalfn regproc!, aggfinalextra bool!, aggmfinalextra bool!, aggfinalmodify char!, aggmfinalmodify char!, aggsortop oid!, aggtranstype oid!,
  aggtransspace int4!, aggmtranstype oid!, aggmtransspace int4!, agginitval text, aggminitval text;
2601 r pg_am, oid oid!, amname name!, amhandler regproc!, amtype char!;
2602 r pg_amop, oid oid!, amopfamily oid!, amoplefttype oid!, amoprighttype oid!, amopstrategy int2!, amoppurpose char!, amopopr oid!, amopmethod oid!, amopsortfamily oid!;
2603 r pg_amproc, oid oid!, amprocfamily oid!, amproclefttype oid!, amprocrighttype oid!, amprocnum int2!, amproc regproc!;
2604 r pg_attrdef, oid oid!, adrelid oid!, adnum int2!, adbin pg_node_tree!;
2605 r pg_cast, oid oid!, castsource oid!, casttarget oid!, castfunc oid!, castcontext char!, castmethod char!;
2606 r pg_constraint, oid oid!, conname name!, connamespace oid!, contype char!, condeferrable bool!, condeferred bool!, convalidated bool!, conrelid oid!, contypid oid!, conindid oid!,
  conparentid oid!, confrelid oid!, confupdtype char!, confdeltype char!, confmatchtype char!, conislocal bool!, coninhcount int2!, connoinherit bool!, conkey int2[], confkey int2[], conpfeqop oid[],
  conppeqop oid[], conffeqop oid[], confdelsetcols int2[], conexclop oid[], conbin pg_node_tree;
2607 r pg_conversion, oid oid!, conname name!, connamespace oid!, conowner oid!, conforencoding int4!, contoencoding int4!, conproc regproc!, condefault bool!;
2608 r pg_depend, classid oid!, objid oid!, objsubid int4!, refclassid oid!, refobjid oid!, refobjsubid int4!, deptype char!;
2609 r pg_description, objoid oid!, classoid oid!, objsubid int4!, description text!;
2610 r pg_index, indexrelid oid!, indrelid oid!, indnatts int2!, indnkeyatts int2!, indisunique bool!, indnullsnotdistinct bool!, indisprimary bool!, indisexclusion bool!, indimmediate bool!,
  indisclustered bool!, indisvalid bool!, indcheckxmin bool!, indisready bool!, indislive bool!, indisreplident bool!, indkey int2vector!, indcollation oidvector!, indclass oidvector!,
  indoption int2vector!, indexprs pg_node_tree, indpred pg_node_tree;
2611 r pg_inherits, inhrelid oid!, inhparent oid!, inhseqno int4!, inhdetachpending bool!;
2612 r pg_language, oid oid!, lanname name!, lanowner oid!, lanispl bool!, lanpltrusted bool!, lanplcallfoid oid!, laninline oid!, lanvalidator oid!, lanacl aclitem[];
2613 r pg_largeobject, loid oid!, pageno int4!, data bytea!;
2615 r pg_namespace, oid oid!, nspname name!, nspowner oid!, nspacl aclitem[];
2616 r pg_opclass, oid oid!, opcmethod oid!, opcname name!, opcnamespace oid!, opcowner oid!, opcfamily oid!, opcintype oid!, opcdefault bool!, opckeytype oid!;
2617 r pg_operator, oid oid!, oprname name!, oprnamespace oid!, oprowner oid!, oprkind char!, oprcanmerge bool!, oprcanhash bool!, oprleft oid!, oprright oid!, oprresult oid!, oprcom oid!,
  oprnegate oid!, oprcode regproc!, oprrest regproc!, oprjoin regproc!;
2618 r pg_rewrite, oid oid!, rulename name!, ev_class oid!, ev_type char!, ev_enabled char!, is_instead bool!, ev_qual pg_node_tree!, ev_action pg_node_tree!;
2619 r pg_statistic, starelid oid!, staattnum int2!, stainherit bool!, stanullfrac float4!, stawidth int4!, stadistinct float4!, stakind1 int2!, stakind2 int2!, stakind3 int2!, stakind4 int2!,
  stakind5 int2!, staop1 oid!, staop2 oid!, staop3 oid!, staop4 oid!, staop5 oid!, stacoll1 oid!, stacoll2 oid!, stacoll3 oid!, stacoll4 oid!, stacoll5 oid!, stanumbers1 float4[], stanumbers2 float4[],
  stanumbers3 float4[], stanumbers4 float4[], stanumbers5 float4[], stavalues1 anyarray, stavalues2 anyarray, stavalues3 anyarray, stavalues4 anyarray, stavalues5 anyarray;
2620 r pg_trigger, oid oid!, tgrelid oid!, tgparentid oid!, tgname name!, tgfoid oid!, tgtype int2!, tgenabled char!, tgisinternal bool!, tgconstrrelid oid!, tgconstrindid oid!, tgconstraint oid!,
  tgdeferrable bool!, tginitdeferred bool!, tgnargs int2!, tgattr int2vector!, tgargs bytea!, tgqual pg_node_tree, tgoldtable name, tgnewtable name;
2753 r pg_opfamily, oid oid!, opfmethod oid!, opfname name!, opfnamespace oid!, opfowner oid!;
2964 r pg_db_role_setting, setdatabase oid!, setrole oid!, setconfig text[];
2995 r pg_largeobject_metadata, oid oid!, lomowner oid!, lomacl aclitem[];
3079 r pg_extension, oid oid!, extname name!, extowner oid!, extnamespace oid!, extrelocatable bool!, extversion text!, extconfig oid[], extcondition text[];
3118 r pg_foreign_table, ftrelid oid!, ftserver oid!, ftoptions text[];
3256 r pg_policy, oid oid!, polname name!, polrelid oid!, polcmd char!, polpermissive bool!, polroles oid[]!, polqual pg_node_tree, polwithcheck pg_node_tree;
3350 r pg_partitioned_table, partrelid oid!, partstrat char!, partnatts int2!, partdefid oid!, partattrs int2vector!, partclass oidvector!, partcollation oidvector!, partexprs pg_node_tree;
3381 r pg_statistic_ext, oid oid!, stxrelid oid!, stxname name!, stxnamespace oid!, stxowner oid!, stxkeys int2vector!, stxstattarget int2, stxkind char[]!, stxexprs pg_node_tree;
3394 r pg_init_privs, objoid oid!, classoid oid!, objsubid int4!, privtype char!, initprivs aclitem[]!;
3429 r pg_statistic_ext_data, stxoid oid!, stxdinherit bool!, stxdndistinct pg_ndistinct, stxddependencies pg_dependencies, stxdmcv pg_mcv_list, stxdexpr pg_statistic[];
3456 r pg_collation, oid oid!, collname name!, collnamespace oid!, collowner oid!, collprovider char!, collisdeterministic bool!, collencoding int4!, collcollate text, collctype text,
  colllocale text, collicurules text, collversion text;
3466 r pg_event_trigger, oid oid!, evtname name!, evtevent name!, evtowner oid!, evtfoid oid!, evtenabled char!, evttags text[];
3501 r pg_enum, oid oid!, enumtypid oid!, enumsortorder float4!, enumlabel name!;
3541 r pg_range, rngtypid oid!, rngsubtype oid!, rngmultitypid oid!, rngcollation oid!, rngsubopc oid!, rngcanonical regproc!, rngsubdiff regproc!;
3576 r pg_transform, oid oid!, trftype oid!, trflang oid!, trffromsql regproc!, trftosql regproc!;
3592 r pg_shseclabel, objoid oid!, classoid oid!, provider text!, label text!;
3596 r pg_seclabel, objoid oid!, classoid oid!, objsubid int4!, provider text!, label text!;
3600 r pg_ts_dict, oid oid!, dictname name!, dictnamespace oid!, dictowner oid!, dicttemplate oid!, dictinitoption text;
3601 r pg_ts_parser, oid oid!, prsname name!, prsnamespace oid!, prsstart regproc!, prstoken regproc!, prsend regproc!, prsheadline regproc!, prslextype regproc!;
3602 r pg_ts_config, oid oid!, cfgname name!, cfgnamespace oid!, cfgowner oid!, cfgparser oid!;
3603 r pg_ts_config_map, mapcfg oid!, maptokentype int4!, mapseqno int4!, mapdict oid!;
3764 r pg_ts_template, oid oid!, tmplname name!, tmplnamespace oid!, tmplinit regproc!, tmpllexize regproc!;
6000 r pg_replication_origin, roident oid!, roname text!;
6100 r pg_subscription, oid oid!, subdbid oid!, subskiplsn pg_lsn!, subname name!, subowner oid!, subenabled bool!, subbinary bool!, substream char!, subtwophasestate char!, subdisableonerr bool!,
  subpasswordrequired bool!, subrunasowner bool!, subfailover bool!, subconninfo text!, subslotname name, subsynccommit text!, subpublications text[]!, suborigin text;
6102 r pg_subscription_rel, srsubid oid!, srrelid oid!, srsubstate char!, srsublsn pg_lsn;
6104 r pg_publication, oid oid!, pubname name!, pubowner oid!, puballtables bool!, pubinsert bool!, pubupdate bool!, pubdelete bool!, pubtruncate bool!, pubviaroot bool!;
6106 r pg_publication_rel, oid oid!, prpubid oid!, prrelid oid!, prqual pg_node_tree, prattrs int2vector;
6237 r pg_publication_namespace, oid oid!, pnpubid oid!, pnnspid oid!;
6243 r pg_parameter_acl, oid oid!, parname text!, paracl aclitem[];
12000 v pg_roles, rolname name, rolsuper bool, rolinherit bool, rolcreaterole bool, rolcreatedb bool, rolcanlogin bool, rolreplication bool, rolconnlimit int4, rolpassword text, rolvaliduntil timestamptz,
  rolbypassrls bool, rolconfig text[], oid oid;
12005 v pg_shadow, usename name, usesysid oid, usecreatedb bool, usesuper bool, userepl bool, usebypassrls bool, passwd text, valuntil timestamptz, useconfig text[];
12010 v pg_group, groname name, grosysid oid, grolist oid[];
12014 v pg_user, usename name, usesysid oid, usecreatedb bool, usesuper bool, userepl bool, usebypassrls bool, passwd text, valuntil timestamptz, useconfig text[];
12018 v pg_policies, schemaname name, tablename name, policyname name, permissive text, roles name[], cmd text, qual text, with_check text;
12023 v pg_rules, schemaname name, tablename name, rulename name, definition text;
12028 v pg_views, schemaname name, viewname name, viewowner name, definition text;
12033 v pg_tables, schemaname name, tablename name, tableowner name, tablespace name, hasindexes bool, hasrules bool, hastriggers bool, rowsecurity bool;
12038 v pg_matviews, schemaname name, matviewname name, matviewowner name, tablespace name, hasindexes bool, ispopulated bool, definition text;
12043 v pg_indexes, schemaname name, tablename name, indexname name, tablespace name, indexdef text;
12048 v pg_sequences, schemaname name, sequencename name, sequenceowner name, data_type regtype, start_value int8, min_value int8, max_value int8, increment_by int8, cycle bool, cache_size int8,
  last_value int8;
12053 v pg_stats, schemaname name, tablename name, attname name, inherited bool, null_frac float4, avg_width int4, n_distinct float4, most_common_vals anyarray, most_common_freqs float4[],
  histogram_bounds anyarray, correlation float4, most_common_elems anyarray, most_common_elem_freqs float4[], elem_count_histogram float4[], range_length_histogram anyarray, range_empty_frac float4,
  range_bounds_histogram anyarray;
12058 v pg_stats_ext, schemaname name, tablename name, statistics_schemaname name, statistics_name name, statistics_owner name, attnames name[], exprs text[], kinds char[], inherited bool,
  n_distinct pg_ndistinct, dependencies pg_dependencies, most_common_vals text[], most_common_val_nulls bool[], most_common_freqs float8[], most_common_base_freqs float8[];
12063 v pg_stats_ext_exprs, schemaname name, tablename name, statistics_schemaname name, statistics_name name, statistics_owner name, expr text, inherited bool, null_frac float4, avg_width int4,
  n_distinct float4, most_common_vals anyarray, most_common_freqs float4[], histogram_bounds anyarray, correlation float4, most_common_elems anyarray, most_common_elem_freqs float4[],
  elem_count_histogram float4[];
12068 v pg_publication_tables, pubname name, schemaname name, tablename name, attnames name[], rowfilter text;
12073 v pg_locks, locktype text, database oid, relation oid, page int4, tuple int2, virtualxid text, transactionid xid, classid oid, objid oid, objsubid int2, virtualtransaction text,
  pid int4, mode text, granted bool, fastpath bool, waitstart timestamptz;
12077 v pg_cursors, name text, statement text, is_holdable bool, is_binary bool, is_scrollable bool, creation_time timestamptz;
12081 v pg_available_extensions, name name, default_version text, installed_version text, comment text;
12085 v pg_available_extension_versions, name name, version text, installed bool, superuser bool, trusted bool, relocatable bool, schema name, requires name[], comment text;
12090 v pg_prepared_xacts, transaction xid, gid text, prepared timestamptz, owner name, database name;
12095 v pg_prepared_statements, name text, statement text, prepare_time timestamptz, parameter_types regtype[], result_types regtype[], from_sql bool, generic_plans int8, custom_plans int8;
12099 v pg_seclabels, objoid oid, classoid oid, objsubid int4, objtype text, objnamespace oid, objname text, provider text, label text;
12104 v pg_settings, name text, setting text, unit text, category text, short_desc text, extra_desc text, context text, vartype text, source text, min_val text, max_val text, enumvals text[],
  boot_val text, reset_val text, sourcefile text, sourceline int4, pending_restart bool;
12110 v pg_file_settings, sourcefile text, sourceline int4, seqno int4, name text, setting text, applied bool, error text;
12114 v pg_hba_file_rules, rule_number int4, file_name text, line_number int4, type text, database text[], user_name text[], address text, netmask text, auth_method text, options text[],
  error text;
12118 v pg_ident_file_mappings, map_number int4, file_name text, line_number int4, map_name text, sys_name text, pg_username text, error text;
12122 v pg_timezone_abbrevs, abbrev text, utc_offset interval, is_dst bool;
12126 v pg_timezone_names, name text, abbrev text, utc_offset interval, is_dst bool;
12130 v pg_config, name text, setting text;
12134 v pg_shmem_allocations, name text, off int8, size int8, allocated_size int8;
12138 v pg_backend_memory_contexts, name text, ident text, parent text, level int4, total_bytes int8, total_nblocks int8, free_bytes int8, free_chunks int8, used_bytes int8;
12142 v pg_stat_all_tables, relid oid, schemaname name, relname name, seq_scan int8, last_seq_scan timestamptz, seq_tup_read int8, idx_scan int8, last_idx_scan timestamptz, idx_tup_fetch int8,
  n_tup_ins int8, n_tup_upd int8, n_tup_del int8, n_tup_hot_upd int8, n_tup_newpage_upd int8, n_live_tup int8, n_dead_tup int8, n_mod_since_analyze int8, n_ins_since_vacuum int8, last_vacuum timestamptz,
  last_autovacuum timestamptz, last_analyze timestamptz, last_autoanalyze timestamptz, vacuum_count int8, autovacuum_count int8, analyze_count int8, autoanalyze_count int8;
12147 v pg_stat_xact_all_tables, relid oid, schemaname name, relname name, seq_scan int8, seq_tup_read int8, idx_scan int8, idx_tup_fetch int8, n_tup_ins int8, n_tup_upd int8, n_tup_del int8,
  n_tup_hot_upd int8, n_tup_newpage_upd int8;
12152 v pg_stat_sys_tables, relid oid, schemaname name, relname name, seq_scan int8, last_seq_scan timestamptz, seq_tup_read int8, idx_scan int8, last_idx_scan timestamptz, idx_tup_fetch int8,
  n_tup_ins int8, n_tup_upd int8, n_tup_del int8, n_tup_hot_upd int8, n_tup_newpage_upd int8, n_live_tup int8, n_dead_tup int8, n_mod_since_analyze int8, n_ins_since_vacuum int8, last_vacuum timestamptz,
  last_autovacuum timestamptz, last_analyze timestamptz, last_autoanalyze timestamptz, vacuum_count int8, autovacuum_count int8, analyze_count int8, autoanalyze_count int8;
12157 v pg_stat_xact_sys_tables, relid oid, schemaname name, relname name, seq_scan int8, seq_tup_read int8, idx_scan int8, idx_tup_fetch int8, n_tup_ins int8, n_tup_upd int8, n_tup_del int8,
  n_tup_hot_upd int8, n_tup_newpage_upd int8;
12161 v pg_stat_user_tables, relid oid, schemaname name, relname name, seq_scan int8, last_seq_scan timestamptz, seq_tup_read int8, idx_scan int8, last_idx_scan timestamptz, idx_tup_fetch int8,
  n_tup_ins int8, n_tup_upd int8, n_tup_del int8, n_tup_hot_upd int8, n_tup_newpage_upd int8, n_live_tup int8, n_dead_tup int8, n_mod_since_analyze int8, n_ins_since_vacuum int8, last_vacuum timestamptz,
  last_autovacuum timestamptz, last_analyze timestamptz, last_autoanalyze timestamptz, vacuum_count int8, autovacuum_count int8, analyze_count int8, autoanalyze_count int8;
12166 v pg_stat_xact_user_tables, relid oid, schemaname name, relname name, seq_scan int8, seq_tup_read int8, idx_scan int8, idx_tup_fetch int8, n_tup_ins int8, n_tup_upd int8, n_tup_del int8,
  n_tup_hot_upd int8, n_tup_newpage_upd int8;
12170 v pg_statio_all_tables, relid oid, schemaname name, relname name, heap_blks_read int8, heap_blks_hit int8, idx_blks_read int8, idx_blks_hit int8, toast_blks_read int8, toast_blks_hit int8,
  tidx_blks_read int8, tidx_blks_hit int8;
12175 v pg_statio_sys_tables, relid oid, schemaname name, relname name, heap_blks_read int8, heap_blks_hit int8, idx_blks_read int8, idx_blks_hit int8, toast_blks_read int8, toast_blks_hit int8,
  tidx_blks_read int8, tidx_blks_hit int8;
12179 v pg_statio_user_tables, relid oid, schemaname name, relname name, heap_blks_read int8, heap_blks_hit int8, idx_blks_read int8, idx_blks_hit int8, toast_blks_read int8, toast_blks_hit int8,
  tidx_blks_read int8, tidx_blks_hit int8;
12183 v pg_stat_all_indexes, relid oid, indexrelid oid, schemaname name, relname name, indexrelname name, idx_scan int8, last_idx_scan timestamptz, idx_tup_read int8, idx_tup_fetch int8;
12188 v pg_stat_sys_indexes, relid oid, indexrelid oid, schemaname name, relname name, indexrelname name, idx_scan int8, last_idx_scan timestamptz, idx_tup_read int8, idx_tup_fetch int8;
12192 v pg_stat_user_indexes, relid oid, indexrelid oid, schemaname name, relname name, indexrelname name, idx_scan int8, last_idx_scan timestamptz, idx_tup_read int8, idx_tup_fetch int8;
12196 v pg_statio_all_indexes, relid oid, indexrelid oid, schemaname name, relname name, indexrelname name, idx_blks_read int8, idx_blks_hit int8;
12201 v pg_statio_sys_indexes, relid oid, indexrelid oid, schemaname name, relname name, indexrelname name, idx_blks_read int8, idx_blks_hit int8;
12205 v pg_statio_user_indexes, relid oid, indexrelid oid, schemaname name, relname name, indexrelname name, idx_blks_read int8, idx_blks_hit int8;
12209 v pg_statio_all_sequences, relid oid, schemaname name, relname name, blks_read int8, blks_hit int8;
12214 v pg_statio_sys_sequences, relid oid, schemaname name, relname name, blks_read int8, blks_hit int8;
12218 v pg_statio_user_sequences, relid oid, schemaname name, relname name, blks_read int8, blks_hit int8;
12222 v pg_stat_activity, datid oid, datname name, pid int4, leader_pid int4, usesysid oid, usename name, application_name text, client_addr inet, client_hostname text, client_port int4,
  backend_start timestamptz, xact_start timestamptz, query_start timestamptz, state_change timestamptz, wait_event_type text, wait_event text, state text, backend_xid xid, backend_xmin xid,
  query_id int8, query text, backend_type text;
12227 v pg_stat_replication, pid int4, usesysid oid, usename name, application_name text, client_addr inet, client_hostname text, client_port int4, backend_start timestamptz, backend_xmin xid,
  state text, sent_lsn pg_lsn, write_lsn pg_lsn, flush_lsn pg_lsn, replay_lsn pg_lsn, write_lag interval, flush_lag interval, replay_lag interval, sync_priority int4, sync_state text,
  reply_time timestamptz;
12232 v pg_stat_slru, name text, blks_zeroed int8, blks_hit int8, blks_read int8, blks_written int8, blks_exists int8, flushes int8, truncates int8, stats_reset timestamptz;
12236 v pg_stat_wal_receiver, pid int4, status text, receive_start_lsn pg_lsn, receive_start_tli int4, written_lsn pg_lsn, flushed_lsn pg_lsn, received_tli int4, last_msg_send_time timestamptz,
  last_msg_receipt_time timestamptz, latest_end_lsn pg_lsn, latest_end_time timestamptz, slot_name text, sender_host text, sender_port int4, conninfo text;
12240 v pg_stat_recovery_prefetch, stats_reset timestamptz, prefetch int8, hit int8, skip_init int8, skip_new int8, skip_fpw int8, skip_rep int8, wal_distance int4, block_distance int4,
  io_depth int4;
12244 v pg_stat_subscription, subid oid, subname name, worker_type text, pid int4, leader_pid int4, relid oid, received_lsn pg_lsn, last_msg_send_time timestamptz, last_msg_receipt_time timestamptz,
  latest_end_lsn pg_lsn, latest_end_time timestamptz;
12249 v pg_stat_ssl, pid int4, ssl bool, version text, cipher text, bits int4, client_dn text, client_serial numeric, issuer_dn text;
12253 v pg_stat_gssapi, pid int4, gss_authenticated bool, principal text, encrypted bool, credentials_delegated bool;
12257 v pg_replication_slots, slot_name name, plugin name, slot_type text, datoid oid, database name, temporary bool, active bool, active_pid int4, xmin xid, catalog_xmin xid, restart_lsn pg_lsn,
  confirmed_flush_lsn pg_lsn, wal_status text, safe_wal_size int8, two_phase bool, inactive_since timestamptz, conflicting bool, invalidation_reason text, failover bool, synced bool;
12262 v pg_stat_replication_slots, slot_name text, spill_txns int8, spill_count int8, spill_bytes int8, stream_txns int8, stream_count int8, stream_bytes int8, total_txns int8, total_bytes int8,
  stats_reset timestamptz;
12266 v pg_stat_database, datid oid, datname name, numbackends int4, xact_commit int8, xact_rollback int8, blks_read int8, blks_hit int8, tup_returned int8, tup_fetched int8, tup_inserted int8,
  tup_updated int8, tup_deleted int8, conflicts int8, temp_files int8, temp_bytes int8, deadlocks int8, checksum_failures int8, checksum_last_failure timestamptz, blk_read_time float8,
  blk_write_time float8, session_time float8, active_time float8, idle_in_transaction_time float8, sessions int8, sessions_abandoned int8, sessions_fatal int8, sessions_killed int8, stats_reset timestamptz;
12271 v pg_stat_database_conflicts, datid oid, datname name, confl_tablespace int8, confl_lock int8, confl_snapshot int8, confl_bufferpin int8, confl_deadlock int8, confl_active_logicalslot int8;
12275 v pg_stat_user_functions, funcid oid, schemaname name, funcname name, calls int8, total_time float8, self_time float8;
12280 v pg_stat_xact_user_functions, funcid oid, schemaname name, funcname name, calls int8, total_time float8, self_time float8;
12285 v pg_stat_archiver, archived_count int8, last_archived_wal text, last_archived_time timestamptz, failed_count int8, last_failed_wal text, last_failed_time timestamptz, stats_reset timestamptz;
12289 v pg_stat_bgwriter, buffers_clean int8, maxwritten_clean int8, buffers_alloc int8, stats_reset timestamptz;
14293 v pg_stat_checkpointer, num_timed int8, num_requested int8, restartpoints_timed int8, restartpoints_req int8, restartpoints_done int8, write_time float8, sync_time float8, buffers_written int8,
  stats_reset timestamptz;
14297 v pg_stat_io, backend_type text, object text, context text, reads int8, read_time float8, writes int8, write_time float8, writebacks int8, writeback_time float8, extends int8,
  extend_time float8, op_bytes int8, hits int8, evictions int8, reuses int8, fsyncs int8, fsync_time float8, stats_reset timestamptz;
12293 v pg_stat_wal, wal_records int8, wal_fpi int8, wal_bytes numeric, wal_buffers_full int8, wal_write int8, wal_sync int8, wal_write_time float8, wal_sync_time float8, stats_reset timestamptz;
12297 v pg_stat_progress_analyze, pid int4, datid oid, datname name, relid oid, phase text, sample_blks_total int8, sample_blks_scanned int8, ext_stats_total int8, ext_stats_computed int8,
  child_tables_total int8, child_tables_done int8, current_child_table_relid oid;
12302 v pg_stat_progress_vacuum, pid int4, datid oid, datname name, relid oid, phase text, heap_blks_total int8, heap_blks_scanned int8, heap_blks_vacuumed int8, index_vacuum_count int8,
  max_dead_tuple_bytes int8, dead_tuple_bytes int8, num_dead_item_ids int8, indexes_total int8, indexes_processed int8;
12307 v pg_stat_progress_cluster, pid int4, datid oid, datname name, relid oid, command text, phase text, cluster_index_relid oid, heap_tuples_scanned int8, heap_tuples_written int8,
  heap_blks_total int8, heap_blks_scanned int8, index_rebuild_count int8;
12312 v pg_stat_progress_create_index, pid int4, datid oid, datname name, relid oid, index_relid oid, command text, phase text, lockers_total int8, lockers_done int8, current_locker_pid int8,
  blocks_total int8, blocks_done int8, tuples_total int8, tuples_done int8, partitions_total int8, partitions_done int8;
12317 v pg_stat_progress_basebackup, pid int4, phase text, backup_total int8, backup_streamed int8, tablespaces_total int8, tablespaces_streamed int8;
12322 v pg_stat_progress_copy, pid int4, datid oid, datname name, relid oid, command text, type text, bytes_processed int8, bytes_total int8, tuples_processed int8, tuples_excluded int8,
  tuples_skipped int8;
12327 v pg_user_mappings, umid oid, srvid oid, srvname name, umuser oid, usename name, umoptions text[];
12332 v pg_replication_origin_status, local_id oid, external_id text, remote_lsn pg_lsn, local_lsn pg_lsn;
12336 v pg_stat_subscription_stats, subid oid, subname name, apply_error_count int8, sync_error_count int8, stats_reset timestamptz;
14347 v pg_wait_events, type text, name text, description text;`;

export const informationSchema: string = `
13227 v information_schema_catalog_name, catalog_name name;
13236 v applicable_roles, grantee name, role_name name, is_grantable varchar;
13241 v administrable_role_authorizations, grantee name, role_name name, is_grantable varchar;
13245 v attributes, udt_catalog name, udt_schema name, udt_name name, attribute_name name, ordinal_position int4, attribute_default varchar, is_nullable varchar, data_type varchar, character_maximum_length int4,
  character_octet_length int4, character_set_catalog name, character_set_schema name, character_set_name name, collation_catalog name, collation_schema name, collation_name name, numeric_precision int4,
  numeric_precision_radix int4, numeric_scale int4, datetime_precision int4, interval_type varchar, interval_precision int4, attribute_udt_catalog name, attribute_udt_schema name, attribute_udt_name name,
  scope_catalog name, scope_schema name, scope_name name, maximum_cardinality int4, dtd_identifier name, is_derived_reference_attribute varchar;
13250 v character_sets, character_set_catalog name, character_set_schema name, character_set_name name, character_repertoire name, form_of_use name, default_collate_catalog name, default_collate_schema name,
  default_collate_name name;
13255 v check_constraint_routine_usage, constraint_catalog name, constraint_schema name, constraint_name name, specific_catalog name, specific_schema name, specific_name name;
13260 v check_constraints, constraint_catalog name, constraint_schema name, constraint_name name, check_clause varchar;
13265 v collations, collation_catalog name, collation_schema name, collation_name name, pad_attribute varchar;
13270 v collation_character_set_applicability, collation_catalog name, collation_schema name, collation_name name, character_set_catalog name, character_set_schema name, character_set_name name;
13275 v column_column_usage, table_catalog name, table_schema name, table_name name, column_name name, dependent_column name;
13280 v column_domain_usage, domain_catalog name, domain_schema name, domain_name name, table_catalog name, table_schema name, table_name name, column_name name;
13285 v column_privileges, grantor name, grantee name, table_catalog name, table_schema name, table_name name, column_name name, privilege_type varchar, is_grantable varchar;
13290 v column_udt_usage, udt_catalog name, udt_schema name, udt_name name, table_catalog name, table_schema name, table_name name, column_name name;
13295 v columns, table_catalog name, table_schema name, table_name name, column_name name, ordinal_position int4, column_default varchar, is_nullable varchar, data_type varchar, character_maximum_length int4,
  character_octet_length int4, numeric_precision int4, numeric_precision_radix int4, numeric_scale int4, datetime_precision int4, interval_type varchar, interval_precision int4, character_set_catalog name,
  character_set_schema name, character_set_name name, collation_catalog name, collation_schema name, collation_name name, domain_catalog name, domain_schema name, domain_name name, udt_catalog name,
  udt_schema name, udt_name name, scope_catalog name, scope_schema name, scope_name name, maximum_cardinality int4, dtd_identifier name, is_self_referencing varchar, is_identity varchar,
  identity_generation varchar, identity_start varchar, identity_increment varchar, identity_maximum varchar, identity_minimum varchar, identity_cycle varchar, is_generated varchar, generation_expression varchar,
  is_updatable varchar;
13300 v constraint_column_usage, table_catalog name, table_schema name, table_name name, column_name name, constraint_catalog name, constraint_schema name, constraint_name name;
13305 v constraint_table_usage, table_catalog name, table_schema name, table_name name, constraint_catalog name, constraint_schema name, constraint_name name;
13310 v domain_constraints, constraint_catalog name, constraint_schema name, constraint_name name, domain_catalog name, domain_schema name, domain_name name, is_deferrable varchar, initially_deferred varchar;
13315 v domain_udt_usage, udt_catalog name, udt_schema name, udt_name name, domain_catalog name, domain_schema name, domain_name name;
13320 v domains, domain_catalog name, domain_schema name, domain_name name, data_type varchar, character_maximum_length int4, character_octet_length int4, character_set_catalog name,
  character_set_schema name, character_set_name name, collation_catalog name, collation_schema name, collation_name name, numeric_precision int4, numeric_precision_radix int4, numeric_scale int4,
  datetime_precision int4, interval_type varchar, interval_precision int4, domain_default varchar, udt_catalog name, udt_schema name, udt_name name, scope_catalog name, scope_schema name,
  scope_name name, maximum_cardinality int4, dtd_identifier name;
13325 v enabled_roles, role_name name;
13329 v key_column_usage, constraint_catalog name, constraint_schema name, constraint_name name, table_catalog name, table_schema name, table_name name, column_name name, ordinal_position int4,
  position_in_unique_constraint int4;
13334 v parameters, specific_catalog name, specific_schema name, specific_name name, ordinal_position int4, parameter_mode varchar, is_result varchar, as_locator varchar, parameter_name name,
  data_type varchar, character_maximum_length int4, character_octet_length int4, character_set_catalog name, character_set_schema name, character_set_name name, collation_catalog name,
  collation_schema name, collation_name name, numeric_precision int4, numeric_precision_radix int4, numeric_scale int4, datetime_precision int4, interval_type varchar, interval_precision int4,
  udt_catalog name, udt_schema name, udt_name name, scope_catalog name, scope_schema name, scope_name name, maximum_cardinality int4, dtd_identifier name, parameter_default varchar;
13339 v referential_constraints, constraint_catalog name, constraint_schema name, constraint_name name, unique_constraint_catalog name, unique_constraint_schema name, unique_constraint_name name,
  match_option varchar, update_rule varchar, delete_rule varchar;
13344 v role_column_grants, grantor name, grantee name, table_catalog name, table_schema name, table_name name, column_name name, privilege_type varchar, is_grantable varchar;
13348 v routine_column_usage, specific_catalog name, specific_schema name, specific_name name, routine_catalog name, routine_schema name, routine_name name, table_catalog name, table_schema name,
  table_name name, column_name name;
13353 v routine_privileges, grantor name, grantee name, specific_catalog name, specific_schema name, specific_name name, routine_catalog name, routine_schema name, routine_name name,
  privilege_type varchar, is_grantable varchar;
13358 v role_routine_grants, grantor name, grantee name, specific_catalog name, specific_schema name, specific_name name, routine_catalog name, routine_schema name, routine_name name,
  privilege_type varchar, is_grantable varchar;
13362 v routine_routine_usage, specific_catalog name, specific_schema name, specific_name name, routine_catalog name, routine_schema name, routine_name name;
13367 v routine_sequence_usage, specific_catalog name, specific_schema name, specific_name name, routine_catalog name, routine_schema name, routine_name name, sequence_catalog name,
  sequence_schema name, sequence_name name;
13372 v routine_table_usage, specific_catalog name, specific_schema name, specific_name name, routine_catalog name, routine_schema name, routine_name name, table_catalog name, table_schema name,
  table_name name;
13377 v routines, specific_catalog name, specific_schema name, specific_name name, routine_catalog name, routine_schema name, routine_name name, routine_type varchar, module_catalog name,
  module_schema name, module_name name, udt_catalog name, udt_schema name, udt_name name, data_type varchar, character_maximum_length int4, character_octet_length int4, character_set_catalog name,
  character_set_schema name, character_set_name name, collation_catalog name, collation_schema name, collation_name name, numeric_precision int4, numeric_precision_radix int4, numeric_scale int4,
  datetime_precision int4, interval_type varchar, interval_precision int4, type_udt_catalog name, type_udt_schema name, type_udt_name name, scope_catalog name, scope_schema name, scope_name name,
  maximum_cardinality int4, dtd_identifier name, routine_body varchar, routine_definition varchar, external_name varchar, external_language varchar, parameter_style varchar, is_deterministic varchar,
  sql_data_access varchar, is_null_call varchar, sql_path varchar, schema_level_routine varchar, max_dynamic_result_sets int4, is_user_defined_cast varchar, is_implicitly_invocable varchar,
  security_type varchar, to_sql_specific_catalog name, to_sql_specific_schema name, to_sql_specific_name name, as_locator varchar, created timestamptz, last_altered timestamptz, new_savepoint_level varchar,
  is_udt_dependent varchar, result_cast_from_data_type varchar, result_cast_as_locator varchar, result_cast_char_max_length int4, result_cast_char_octet_length int4, result_cast_char_set_catalog name,
  result_cast_char_set_schema name, result_cast_char_set_name name, result_cast_collation_catalog name, result_cast_collation_schema name, result_cast_collation_name name, result_cast_numeric_precision int4,
  result_cast_numeric_precision_radix int4, result_cast_numeric_scale int4, result_cast_datetime_precision int4, result_cast_interval_type varchar, result_cast_interval_precision int4,
  result_cast_type_udt_catalog name, result_cast_type_udt_schema name, result_cast_type_udt_name name, result_cast_scope_catalog name, result_cast_scope_schema name, result_cast_scope_name name,
  result_cast_maximum_cardinality int4, result_cast_dtd_identifier name;
13382 v schemata, catalog_name name, schema_name name, schema_owner name, default_character_set_catalog name, default_character_set_schema name, default_character_set_name name, sql_path varchar;
13386 v sequences, sequence_catalog name, sequence_schema name, sequence_name name, data_type varchar, numeric_precision int4, numeric_precision_radix int4, numeric_scale int4, start_value varchar,
  minimum_value varchar, maximum_value varchar, increment varchar, cycle_option varchar;
13391 r sql_features, feature_id varchar, feature_name varchar, sub_feature_id varchar, sub_feature_name varchar, is_supported varchar, is_verified_by varchar, comments varchar;
13396 r sql_implementation_info, implementation_info_id varchar, implementation_info_name varchar, integer_value int4, character_value varchar, comments varchar;
13401 r sql_parts, feature_id varchar, feature_name varchar, is_supported varchar, is_verified_by varchar, comments varchar;
13406 r sql_sizing, sizing_id int4, sizing_name varchar, supported_value int4, comments varchar;
13411 v table_constraints, constraint_catalog name, constraint_schema name, constraint_name name, table_catalog name, table_schema name, table_name name, constraint_type varchar, is_deferrable varchar,
  initially_deferred varchar, enforced varchar, nulls_distinct varchar;
13416 v table_privileges, grantor name, grantee name, table_catalog name, table_schema name, table_name name, privilege_type varchar, is_grantable varchar, with_hierarchy varchar;
13421 v role_table_grants, grantor name, grantee name, table_catalog name, table_schema name, table_name name, privilege_type varchar, is_grantable varchar, with_hierarchy varchar;
13425 v tables, table_catalog name, table_schema name, table_name name, table_type varchar, self_referencing_column_name name, reference_generation varchar, user_defined_type_catalog name,
  user_defined_type_schema name, user_defined_type_name name, is_insertable_into varchar, is_typed varchar, commit_action varchar;
13430 v transforms, udt_catalog name, udt_schema name, udt_name name, specific_catalog name, specific_schema name, specific_name name, group_name name, transform_type varchar;
13435 v triggered_update_columns, trigger_catalog name, trigger_schema name, trigger_name name, event_object_catalog name, event_object_schema name, event_object_table name, event_object_column name;
13440 v triggers, trigger_catalog name, trigger_schema name, trigger_name name, event_manipulation varchar, event_object_catalog name, event_object_schema name, event_object_table name,
  action_order int4, action_condition varchar, action_statement varchar, action_orientation varchar, action_timing varchar, action_reference_old_table name, action_reference_new_table name,
  action_reference_old_row name, action_reference_new_row name, created timestamptz;
13445 v udt_privileges, grantor name, grantee name, udt_catalog name, udt_schema name, udt_name name, privilege_type varchar, is_grantable varchar;
13450 v role_udt_grants, grantor name, grantee name, udt_catalog name, udt_schema name, udt_name name, privilege_type varchar, is_grantable varchar;
13454 v usage_privileges, grantor name, grantee name, object_catalog name, object_schema name, object_name name, object_type varchar, privilege_type varchar, is_grantable varchar;
13459 v role_usage_grants, grantor name, grantee name, object_catalog name, object_schema name, object_name name, object_type varchar, privilege_type varchar, is_grantable varchar;
13463 v user_defined_types, user_defined_type_catalog name, user_defined_type_schema name, user_defined_type_name name, user_defined_type_category varchar, is_instantiable varchar, is_final varchar,
  ordering_form varchar, ordering_category varchar, ordering_routine_catalog name, ordering_routine_schema name, ordering_routine_name name, reference_type varchar, data_type varchar,
  character_maximum_length int4, character_octet_length int4, character_set_catalog name, character_set_schema name, character_set_name name, collation_catalog name, collation_schema name,
  collation_name name, numeric_precision int4, numeric_precision_radix int4, numeric_scale int4, datetime_precision int4, interval_type varchar, interval_precision int4, source_dtd_identifier name,
  ref_dtd_identifier name;
13468 v view_column_usage, view_catalog name, view_schema name, view_name name, table_catalog name, table_schema name, table_name name, column_name name;
13473 v view_routine_usage, table_catalog name, table_schema name, table_name name, specific_catalog name, specific_schema name, specific_name name;
13478 v view_table_usage, view_catalog name, view_schema name, view_name name, table_catalog name, table_schema name, table_name name;
13483 v views, table_catalog name, table_schema name, table_name name, view_definition varchar, check_option varchar, is_updatable varchar, is_insertable_into varchar, is_trigger_updatable varchar,
  is_trigger_deletable varchar, is_trigger_insertable_into varchar;
13488 v data_type_privileges, object_catalog name, object_schema name, object_name name, object_type varchar, dtd_identifier name;
13493 v element_types, object_catalog name, object_schema name, object_name name, object_type varchar, collection_type_identifier name, data_type varchar, character_maximum_length int4,
  character_octet_length int4, character_set_catalog name, character_set_schema name, character_set_name name, collation_catalog name, collation_schema name, collation_name name, numeric_precision int4,
  numeric_precision_radix int4, numeric_scale int4, datetime_precision int4, interval_type varchar, interval_precision int4, udt_catalog name, udt_schema name, udt_name name, scope_catalog name,
  scope_schema name, scope_name name, maximum_cardinality int4, dtd_identifier name;
13503 v column_options, table_catalog name, table_schema name, table_name name, column_name name, option_name name, option_value varchar;
13511 v foreign_data_wrapper_options, foreign_data_wrapper_catalog name, foreign_data_wrapper_name name, option_name name, option_value varchar;
13515 v foreign_data_wrappers, foreign_data_wrapper_catalog name, foreign_data_wrapper_name name, authorization_identifier name, library_name varchar, foreign_data_wrapper_language varchar;
13524 v foreign_server_options, foreign_server_catalog name, foreign_server_name name, option_name name, option_value varchar;
13528 v foreign_servers, foreign_server_catalog name, foreign_server_name name, foreign_data_wrapper_catalog name, foreign_data_wrapper_name name, foreign_server_type varchar, foreign_server_version varchar,
  authorization_identifier name;
13537 v foreign_table_options, foreign_table_catalog name, foreign_table_schema name, foreign_table_name name, option_name name, option_value varchar;
13541 v foreign_tables, foreign_table_catalog name, foreign_table_schema name, foreign_table_name name, foreign_server_catalog name, foreign_server_name name;
13550 v user_mapping_options, authorization_identifier name, foreign_server_catalog name, foreign_server_name name, option_name name, option_value varchar;
13555 v user_mappings, authorization_identifier name, foreign_server_catalog name, foreign_server_name name;`;

export const keywords: string = `
abort U, absent U, absolute U, access U, action U, add U, admin U, after U, aggregate U, all R, also U, alter U, always U, analyse R, analyze R, and R, any R, array R!, as R!, asc R,
  asensitive U, assertion U, assignment U, asymmetric R, at U, atomic U, attach U, attribute U, authorization T, backward U, before U, begin U, between C, bigint C, binary T, bit C, boolean C,
  both R, breadth U, by U, cache U, call U, called U, cascade U, cascaded U, case R, cast R, catalog U, chain U, char C!, character C!, characteristics U, check R, checkpoint U, class U,
  close U, cluster U, coalesce C, collate R, collation T, column R, columns U, comment U, comments U, commit U, committed U, compression U, concurrently T, conditional U, configuration U,
  conflict U, connection U, constraint R, constraints U, content U, continue U, conversion U, copy U, cost U, create R!, cross T, csv U, cube U, current U, current_catalog R, current_date R,
  current_role R, current_schema T, current_time R, current_timestamp R, current_user R, cursor U, cycle U, data U, database U, day U!, deallocate U, dec C, decimal C, declare U, default R,
  defaults U, deferrable R, deferred U, definer U, delete U, delimiter U, delimiters U, depends U, depth U, desc R, detach U, dictionary U, disable U, discard U, distinct R, do R, document U,
  domain U, double U, drop U, each U, else R, empty U, enable U, encoding U, encrypted U, end R, enum U, error U, escape U, event U, except R!, exclude U, excluding U, exclusive U, execute U,
  exists C, explain U, expression U, extension U, external U, extract C, false R, family U, fetch R!, filter U!, finalize U, first U, float C, following U, for R!, force U, foreign R,
  format U, forward U, freeze T, from R!, full T, function U, functions U, generated U, global U, grant R!, granted U, greatest C, group R!, grouping C, groups U, handler U, having R!,
  header U, hold U, hour U!, identity U, if U, ilike T, immediate U, immutable U, implicit U, import U, in R, include U, including U, increment U, indent U, index U, indexes U, inherit U,
  inherits U, initially R, inline U, inner T, inout C, input U, insensitive U, insert U, instead U, int C, integer C, intersect R!, interval C, into R!, invoker U, is T, isnull T!, isolation U,
  join T, json C, json_array C, json_arrayagg C, json_exists C, json_object C, json_objectagg C, json_query C, json_scalar C, json_serialize C, json_table C, json_value C, keep U, key U,
  keys U, label U, language U, large U, last U, lateral R, leading R, leakproof U, least C, left T, level U, like T, limit R!, listen U, load U, local U, localtime R, localtimestamp R,
  location U, lock U, locked U, logged U, mapping U, match U, matched U, materialized U, maxvalue U, merge U, merge_action C, method U, minute U!, minvalue U, mode U, month U!, move U,
  name U, names U, national C, natural T, nchar C, nested U, new U, next U, nfc U, nfd U, nfkc U, nfkd U, no U, none C, normalize C, normalized U, not R, nothing U, notify U, notnull T!,
  nowait U, null R, nullif C, nulls U, numeric C, object U, of U, off U, offset R!, oids U, old U, omit U, on R!, only R, operator U, option U, options U, or R, order R!, ordinality U,
  others U, out C, outer T, over U!, overlaps T!, overlay C, overriding U, owned U, owner U, parallel U, parameter U, parser U, partial U, partition U, passing U, password U, path U, placing R,
  plan U, plans U, policy U, position C, preceding U, precision C!, prepare U, prepared U, preserve U, primary R, prior U, privileges U, procedural U, procedure U, procedures U, program U,
  publication U, quote U, quotes U, range U, read U, real C, reassign U, recheck U, recursive U, ref U, references R, referencing U, refresh U, reindex U, relative U, release U, rename U,
  repeatable U, replace U, replica U, reset U, restart U, restrict U, return U, returning R!, returns U, revoke U, right T, role U, rollback U, rollup U, routine U, routines U, row C,
  rows U, rule U, savepoint U, scalar U, schema U, schemas U, scroll U, search U, second U!, security U, select R, sequence U, sequences U, serializable U, server U, session U, session_user R,
  set U, setof C, sets U, share U, show U, similar T, simple U, skip U, smallint C, snapshot U, some R, source U, sql U, stable U, standalone U, start U, statement U, statistics U, stdin U,
  stdout U, storage U, stored U, strict U, string U, strip U, subscription U, substring C, support U, symmetric R, sysid U, system U, system_user R, table R, tables U, tablesample T, tablespace U,
  target U, temp U, template U, temporary U, text U, then R, ties U, time C, timestamp C, to R!, trailing R, transaction U, transform U, treat C, trigger U, trim C, true R, truncate U,
  trusted U, type U, types U, uescape U, unbounded U, uncommitted U, unconditional U, unencrypted U, union R!, unique R, unknown U, unlisten U, unlogged U, until U, update U, user R, using R,
  vacuum U, valid U, validate U, validator U, value U, values C, varchar C, variadic R, varying U!, verbose T, version U, view U, views U, volatile U, when R, where R!, whitespace U, window R!,
  with R!, within U!, without U!, work U, wrapper U, write U, xml U, xmlattributes C, xmlconcat C, xmlelement C, xmlexists C, xmlforest C, xmlnamespaces C, xmlparse C, xmlpi C, xmlroot C,
  xmlserialize C, xmltable C, year U!, yes U, zone U,`;
