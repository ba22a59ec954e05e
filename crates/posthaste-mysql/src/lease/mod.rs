pub(crate) mod leaser;
