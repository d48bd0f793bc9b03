/**
 * The OpenAPI document of `millpond serve`. Its `components.schemas` are the JSON Schemas of all
 * requests and replies, which hold over NATS too. No other file imports the schema converter.
 */
import { toJsonSchema } from '@valibot/to-json-schema'
import type * as v from '../../engine/checks/schema.js'
import type { Limits } from '../../engine/limits.js'
import { ErrorReply, isConsumerOperation, operationsOf } from './schemas.js'

function jsonSchemaOf (schema: v.GenericSchema): object {
  const { $schema: _, ...converted } = toJsonSchema(schema, {
    target: 'draft-2020-12',
    // The only custom schema is that of an object with any members.
    overrideSchema: ({ valibotSchema }) =>
      valibotSchema.type === 'custom' ? { type: 'object' } : undefined
  })
  return converted
}

const jsonOf = (name: string): object => ({
  content: { 'application/json': { schema: { $ref: `#/components/schemas/${name}` } } }
})

const parameter = (place: string, name: string, description: string, more = {}): object => ({
  name,
  in: place,
  description,
  required: place === 'path',
  schema: { type: 'string', ...more }
})

export function openApiDocument (limits: Limits): object {
  const schemas: Record<string, object> = { error: jsonSchemaOf(ErrorReply) }
  const paths: Record<string, object> = {}
  const cache = parameter('path', 'cache', 'The name of the cache')
  const group = parameter('path', 'group', 'The name of the consumer group')
  const failure = { description: 'The call failed', ...jsonOf('error') }
  for (const [name, { summary, request, reply }] of Object.entries(operationsOf(limits))) {
    const hasGroup = isConsumerOperation(name)
    schemas[`${name}Request`] = jsonSchemaOf(request)
    schemas[`${name}Reply`] = jsonSchemaOf(reply)
    paths[`/v1/{cache}/${name}${hasGroup ? '/{group}' : ''}`] = {
      post: {
        operationId: name,
        summary,
        parameters: hasGroup ? [cache, group] : [cache],
        requestBody: { required: true, ...jsonOf(`${name}Request`) },
        responses: { 200: { description: 'Done', ...jsonOf(`${name}Reply`) }, default: failure }
      }
    }
  }
  const events = {
    description: 'The events `changes`, `ready`, `expired` and `failure`, each with JSON as data',
    content: { 'text/event-stream': { schema: { type: 'string' } } }
  }
  paths['/v1/{cache}/watch'] = {
    get: {
      operationId: 'watch',
      summary: 'Stream changes as server-sent events',
      parameters: [
        cache,
        parameter('query', 'key', 'Only this key'),
        parameter('query', 'prefix', 'Only keys with this prefix'),
        parameter('query', 'from', 'Default: latest', { enum: ['earliest', 'latest'] }),
        parameter('header', 'Last-Event-ID', 'Continues after this event')
      ],
      responses: { 200: events, default: failure }
    }
  }
  return {
    openapi: '3.1.0',
    info: { title: 'Millpond', version: '1' },
    security: [{}, { token: [] }],
    paths,
    components: { schemas, securitySchemes: { token: { type: 'http', scheme: 'bearer' } } }
  }
}
