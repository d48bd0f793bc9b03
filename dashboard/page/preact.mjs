/** A browser gets the module of the package in the place of this file (../routes.ts). */
export { h, render } from 'preact'
