apiVersion: v2
name: millpond
description: A bounded, mergeable buffer between streaming pipelines
type: application
version: 0.2.0
appVersion: 0.2.0
