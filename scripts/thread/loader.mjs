/** Lets a worker thread load TypeScript: under Node 20, `--import tsx` serves the main one only. */
import { register } from 'tsx/esm/api'

register()
