/* build.mjs turns a style sheet that a module imports into code. */
declare module "*.css";
