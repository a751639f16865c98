/**
 * Functions and types that PostgreSQL 15 has and Althing has not: whoever uses one is told that, and does not look for a mistake in its name.
 * A name may stay here after the function was written; only names that nobody knows are looked up.
 */

const namesOf = (text: string): ReadonlySet<string> => new Set(text.trim().split(/\s+/));

export const laterTypes: ReadonlySet<string> = namesOf(`
  aclitem bit box cid cidr circle datemultirange daterange inet int4multirange int4range int8multirange int8range jsonpath line lseg macaddr
  macaddr8 money nummultirange numrange path pg_lsn pg_snapshot point polygon tid tsmultirange tsquery tsrange
  tstzmultirange tstzrange tsvector txid_snapshot varbit xid8 xml
`);

export const laterOperators: ReadonlySet<string> = namesOf("@? @@ ~<~ ~<=~ ~>~ ~>=~");

export const laterFunctions: ReadonlySet<string> = namesOf(`
  abbrev area array_to_tsvector broadcast center col_description convert current_query cursor_to_xml cursor_to_xmlschema database_to_xml
  database_to_xml_and_xmlschema database_to_xmlschema datemultirange diagonal diameter family get_bit get_current_ts_config getdatabaseencoding
  getpgusername has_any_column_privilege has_column_privilege has_database_privilege has_foreign_data_wrapper_privilege has_function_privilege
  has_language_privilege has_parameter_privilege has_schema_privilege has_sequence_privilege has_server_privilege has_table_privilege
  has_tablespace_privilege has_type_privilege height host hostmask inet_client_addr inet_client_port inet_server_addr inet_server_port
  int4multirange int4range int8multirange int8range isclosed isempty ishorizontal isopen isparallel isperp isvertical json_populate_record
  json_populate_recordset json_to_record json_to_recordset json_to_tsvector jsonb_path_exists jsonb_path_exists_tz jsonb_path_match
  jsonb_path_match_tz jsonb_path_query jsonb_path_query_array jsonb_path_query_array_tz jsonb_path_query_first jsonb_path_query_first_tz
  jsonb_path_query_tz jsonb_populate_record jsonb_populate_recordset jsonb_set_lax jsonb_to_record jsonb_to_recordset jsonb_to_tsvector lower_inc
  lower_inf macaddr8_set7bit masklen multirange mxid_age netmask network npoints nummultirange numnode numrange obj_description pclose
  pg_blocking_pids pg_char_to_encoding pg_client_encoding pg_collation_for pg_collation_is_visible pg_column_compression pg_column_size
  pg_current_logfile pg_current_snapshot pg_current_xact_id pg_current_xact_id_if_assigned pg_database_size pg_function_is_visible
  pg_get_constraintdef pg_get_expr pg_get_function_arg_default pg_get_function_arguments pg_get_function_identity_arguments pg_get_function_result
  pg_get_function_sqlbody pg_get_functiondef pg_get_indexdef pg_get_keywords pg_get_partition_constraintdef pg_get_partkeydef
  pg_get_replica_identity_index pg_get_replication_slots pg_get_ruledef pg_get_statisticsobjdef pg_get_statisticsobjdef_columns
  pg_get_statisticsobjdef_expressions pg_get_triggerdef pg_get_userbyid pg_get_viewdef pg_has_role pg_index_column_has_property
  pg_index_has_property pg_indexes_size pg_last_committed_xact pg_last_xact_replay_timestamp pg_listening_channels pg_notification_queue_usage
  pg_postmaster_start_time pg_relation_filenode pg_relation_filepath pg_relation_size pg_sequence_last_value pg_sequence_parameters pg_size_bytes
  pg_sleep_for pg_sleep_until pg_snapshot_xip pg_snapshot_xmax pg_snapshot_xmin pg_table_is_visible pg_table_size pg_timezone_abbrevs
  pg_timezone_names pg_total_relation_size pg_trigger_depth pg_type_is_visible pg_visible_in_snapshot phraseto_tsquery plainto_tsquery popen
  query_to_xml query_to_xml_and_xmlschema query_to_xmlschema querytree radius range_agg range_intersect_agg range_merge row_security_active
  schema_to_xml schema_to_xml_and_xmlschema schema_to_xmlschema set_bit set_masklen setseed setweight sha224 sha384 sha512 shobj_description slope
  strip table_to_xml table_to_xml_and_xmlschema table_to_xmlschema timeofday to_ascii to_regclass to_regcollation to_regnamespace to_regoper
  to_regoperator to_regproc to_regprocedure to_regrole to_regtype to_tsquery to_tsvector ts_delete ts_filter ts_headline ts_lexize ts_parse ts_rank
  ts_rank_cd ts_rewrite ts_stat ts_token_type tsmultirange tsrange tstzmultirange tstzrange tsvector_to_array txid_current_if_assigned
  txid_current_snapshot txid_snapshot_xip txid_snapshot_xmax txid_snapshot_xmin txid_status txid_visible_in_snapshot unistr upper_inc upper_inf
  websearch_to_tsquery width xml_is_well_formed xml_is_well_formed_content xml_is_well_formed_document xmlagg xmlcomment xmlexists xmlvalidate xpath
  xpath_exists
`);
