pub(crate) mod ddl;
