// Only ./test full frameworks installs Drizzle Kit, and checks the example against its real types.
declare module "drizzle-kit";
