// Only ./test full frameworks installs Knex, and checks the example against its real types.
declare module "knex" {
  export type Knex = any;
  export namespace Knex {
    type Transaction = any;
  }
}
